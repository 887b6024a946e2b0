import { Cache, Counter, Queue, campaign, leader, register, lock as takeLock } from "@kv/client";
import { startTestServer } from "@kv/client/testing";

await using server = await startTestServer();
const { client } = server;
const write = async (text: string, fence: { fencingIndex: number; signal: AbortSignal }): Promise<void> => {
  fence.signal.throwIfAborted();
  console.log(text, fence.fencingIndex > 0);
};

{
  await using lock = await takeLock(client, "/locks/report", { ttl: 10 });
  await write("the report", { fencingIndex: lock.fencingIndex, signal: lock.signal });
}

await using leadership = await campaign(client, "/leader", "10.0.0.1:80", { ttl: 10 });
console.log((await leader(client, "/leader"))?.value === "10.0.0.1:80", leadership.signal.aborted);

const queue = new Queue(client, "/mails", { ttl: 30 });
await queue.put("to: ann@example.org");
await using item = await queue.take();
console.log(item.value);
await item.done();

const visits = new Counter(client, "/visits");
console.log(await visits.add(1));

await using registration = await register(client, "/services/web/1", "10.0.0.1:80", { ttl: 30 });
await using services = await Cache.open(client, "/services");
console.log(services.get(registration.key));
