-- Long polls on one key. Usage: wrk -s fan-out.lua URL -- PATH
--
-- wrk calls delay() before each request, so a connection's second call marks the delivery of its event. This
-- keeps the client's overhead low. Prints the time of the last delivery as one line of JSON.

local ffi = require("ffi")
ffi.cdef [[
  typedef struct { long seconds; long microseconds; } bench_time;
  int gettimeofday(bench_time *now, void *zone);
]]

local FOR_EVER_MS = 1e9

local threads = {}

function setup(thread)
  table.insert(threads, thread)
end

function init(args)
  delivered = 0
  last_ms = 0
  local waiting = 0
  local time = ffi.new("bench_time")
  local share = tonumber(args[2])
  local wait = wrk.format("GET", "/v2/keys" .. args[1] .. "?wait=true")
  request = function() return wait end
  delay = function()
    if waiting < share then
      waiting = waiting + 1
      return 0
    end
    ffi.C.gettimeofday(time, nil)
    last_ms = tonumber(time.seconds) * 1e3 + tonumber(time.microseconds) / 1e3
    delivered = delivered + 1
    return FOR_EVER_MS
  end
end

function done(summary)
  local delivered, last_ms = 0, 0
  for _, thread in ipairs(threads) do
    delivered = delivered + thread:get("delivered")
    last_ms = math.max(last_ms, thread:get("last_ms"))
  end
  io.write(string.format('\n{"delivered":%d,"lastMs":%.3f}\n', delivered - summary.errors.status, last_ms))
end
