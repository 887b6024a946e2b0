-- Generates the requests. Usage: wrk -s load.lua URL -- OPERATION CONNECTIONS THREADS DIRECTORY GATE_PATH HEADER
--
-- Each connection starts with a long poll on one key. gate.ts writes that key once all are waiting, so
-- connection setup affects neither throughput nor latency.
--
-- Requests are prebuilt where possible, to keep the generator cheap. Prints the results as one line of JSON.

local ffi = require("ffi")
ffi.cdef [[
  typedef struct { long seconds; long microseconds; } bench_time;
  int gettimeofday(bench_time *now, void *zone);
  typedef struct { uint64_t count, limit, min, max, data[]; } bench_histogram;
]]

local VALUE = string.rep("v", 64)
local LARGE_VALUE = string.rep("v", 65536)
local FORM = { ["Content-Type"] = "application/x-www-form-urlencoded" }
local JSON = { ["Content-Type"] = "application/json" }

local function read(path)
  return wrk.format("GET", "/v2/keys" .. path)
end

local function write(method, path, value)
  return wrk.format(method, "/v2/keys" .. path, FORM, "value=" .. value)
end

local function consul(method, name, value)
  return wrk.format(method, "/v1/kv/bench/" .. name, {}, value)
end

local function with_header(text, header)
  if header == "" then return text end
  return (text:gsub("\r\n\r\n", "\r\n" .. header .. "\r\n\r\n", 1))
end

-- `keys` is the number of distinct requests, and `make` builds one. operations.ts creates the keys they need.
-- `cas` writes the existing value, so no comparison fails.
local operations = {
  get = { keys = 1000, make = function(n) return read("/bench/" .. n) end },
  miss = { keys = 1000, make = function(n) return read("/bench-missing/" .. n) end, is_error = true },
  qget = { keys = 1000, make = function(n) return read("/bench/" .. n .. "?quorum=true") end },
  put = { keys = 1000, make = function(n) return write("PUT", "/bench/" .. n, VALUE) end },
  cas = { keys = 1000, make = function(n) return write("PUT", "/bench/" .. n .. "?prevValue=" .. VALUE, VALUE) end },
  post = { keys = 1, make = function(_, directory) return write("POST", directory, VALUE) end },
  list = { keys = 1, make = function() return read("/bench-list?recursive=true&sorted=true") end },
  list10 = { keys = 1, make = function() return read("/bench-list10?sorted=true") end },
  get64k = { keys = 1000, make = function(n) return read("/bench-64k/" .. n) end },
  put64k = { keys = 1000, make = function(n) return write("PUT", "/bench-64k/" .. n, LARGE_VALUE) end },
  mixed = { keys = 1000, make = function(n)
    if n % 10 == 9 then return write("PUT", "/bench/" .. n, VALUE) end
    return read("/bench/" .. n)
  end },
  -- Overwrites the same 1,000 keys as `put`, 100 per request.
  txn = { keys = 10, make = function(n)
    local writes = {}
    for i = 1, 100 do writes[i] = string.format('{"op":"set","key":"/bench/%d","value":"%s"}', n * 100 + i - 1, VALUE) end
    return wrk.format("POST", "/kv/txn", JSON, '{"writes":[' .. table.concat(writes, ",") .. "]}")
  end },
  ["kv-read"] = { keys = 1000, make = function(n)
    return wrk.format("POST", "/kv/txn", JSON, '{"reads":[{"key":"/bench/' .. n .. '"}]}')
  end },
  ["kv-list"] = { keys = 1, make = function() return wrk.format("GET", "/kv/list/bench-list?recursive=true&stale=true") end },
  ["kv-list10"] = { keys = 1, make = function() return wrk.format("GET", "/kv/list/bench-list10?stale=true") end },
  ["kv-write"] = { keys = 1000, make = function(n)
    return wrk.format("POST", "/kv/txn", JSON, '{"writes":[{"op":"set","key":"/bench/' .. n .. '","value":"' .. VALUE .. '"}]}')
  end },
  ["raw-qget"] = { keys = 1000, make = function(n) return wrk.format("GET", "/kv/raw/bench/" .. n) end },
  ["raw-get"] = { keys = 1000, make = function(n) return wrk.format("GET", "/kv/raw/bench/" .. n .. "?stale=true") end },
  ["raw-put"] = { keys = 1000, make = function(n) return wrk.format("PUT", "/kv/raw/bench/" .. n, {}, VALUE) end },
  ["consul-get"] = { keys = 1000, make = function(n) return consul("GET", n .. "?stale") end },
  ["consul-qget"] = { keys = 1000, make = function(n) return consul("GET", n .. "?consistent") end },
  ["consul-put"] = { keys = 1000, make = function(n) return consul("PUT", n, VALUE) end },
  -- Each key is written once, so its name is inserted into a template during the run.
  create = { keys = 1, make = function(_, directory)
    return write("PUT", directory .. "/NAME?prevExist=false", VALUE)
  end, is_fresh = true },
}
operations["id-put"] = { keys = 1000, make = operations.put.make, has_id = true }
operations["id-txn"] = { keys = 1000, make = operations["kv-write"].make, has_id = true }

local threads = {}

function setup(thread)
  thread:set("number", #threads)
  table.insert(threads, thread)
end

local function now()
  local time = ffi.new("bench_time")
  ffi.C.gettimeofday(time, nil)
  return tonumber(time.seconds) + tonumber(time.microseconds) / 1e6
end

local function fresh(template)
  local head, tail = template:match("^(.-)NAME(.*)$")
  local at = 0
  return function()
    at = at + 1
    return head .. number .. "-" .. at .. tail
  end
end

local function cycle(requests, count)
  local at = number * 331
  return function()
    at = at + 1
    return requests[at % count]
  end
end

-- Numbers the requests in one session per thread. The lowest pending number trails by more than any request is overtaken.
local function with_ids(following)
  local session, at = string.format("%.6f-%d", now(), number), 0
  return function()
    at = at + 1
    return with_header(following(), string.format("X-Kv-Write-Id: %s %d %d 0", session, at, math.max(1, at - 256)))
  end
end

function init(args)
  local operation = operations[args[1]] or error("no operation " .. args[1])
  local requests = {}
  for n = 0, operation.keys - 1 do requests[n] = with_header(operation.make(n, args[4]), args[6]) end
  local following = operation.is_fresh and fresh(requests[0]) or cycle(requests, operation.keys)
  if operation.has_id then following = with_ids(following) end

  connections = tonumber(args[2])
  is_error = operation.is_error or false
  local gate = wrk.format("GET", args[5])
  local waiting = connections / tonumber(args[3])
  -- wrk calls request() once on the first thread before the run, to validate it.
  if number == 0 then waiting = waiting + 1 end
  request = function()
    if waiting > 0 then
      waiting = waiting - 1
      return gate
    end
    started = now()
    request = following
    return following()
  end
end

-- Undoes wrk's coordinated-omission correction, which would multiply the waits at the start barrier. wrk records
-- each latency again minus one interval, minus two, and so on; subtracting the count one interval higher reverses
-- that exactly. The barrier waits are the longest latencies (see gate.ts), so they can be excluded by rank.
local function percentiles(latency, summary, shares)
  local histogram = ffi.cast("bench_histogram **", latency)[0]
  local per_connection = math.floor(summary.requests / connections)
  local interval = per_connection > 0 and math.floor(summary.duration / per_connection) or math.huge
  local counted = summary.requests - connections
  local max = tonumber(histogram.max)
  local found, seen = {}, 0
  for n = 0, max do
    local count = tonumber(histogram.data[n])
    if n > interval and n + interval <= max then count = count - tonumber(histogram.data[n + interval]) end
    seen = seen + count
    while #found < #shares and seen >= counted * shares[#found + 1] do table.insert(found, n) end
  end
  if seen ~= summary.requests then error("the histogram has " .. seen .. " of " .. summary.requests .. " requests") end
  return found
end

function done(summary, latency)
  local ended = now()
  connections = threads[1]:get("connections")
  local began = ended
  for _, thread in ipairs(threads) do began = math.min(began, thread:get("started") or ended) end
  local requests = summary.requests - connections
  local errors = summary.errors
  local unexpected = threads[1]:get("is_error") and math.abs(requests - errors.status) or errors.status
  local found = percentiles(latency, summary, { 0.5, 0.99 })
  io.write(string.format(
    '\n{"requests":%d,"seconds":%.6f,"errors":%d,"p50":%d,"p99":%d}\n',
    requests, ended - began,
    errors.connect + errors.read + errors.write + errors.timeout + unexpected,
    found[1], found[2]
  ))
end
