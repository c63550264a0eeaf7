/**
 * How does the work of a message spread over a Redis Cluster? Messages of 100 bytes are sent and handled on one, three and
 * six primaries, and each primary says what it did for them. Each queue has a sender that awaits `--batch` messages at a time.
 *
 * All servers share this machine, so the rate says nothing. The counts do not depend on the machine, and the processor
 * time of the busiest primary bounds the rate of a cluster whose primaries have a core each.
 *
 *   node bench/scale-out.mjs [--queues 96] [--messages 48000] [--batch 1,50]
 */
import { setTimeout as passMs } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { redis } from 'holdfast/drivers/redis'
import { queue } from 'holdfast/messaging'
import { redisCluster } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'

const text = (value) => ({ type: 'string', default: value })
const { values } = parseArgs({
  options: { queues: text('96'), messages: text('48000'), batch: text('1,50') },
})
const [queueCount, messages] = [Number(values.queues), Number(values.messages)]
const payload = 'x'.repeat(100)
const sum = (all) => all.reduce((total, one) => total + one, 0)

/** `commands` includes those that scripts call. */
async function usageOf(client) {
  const info = await client.info('everything')
  const field = (name) =>
    Number(new RegExp(`^${name}:(?:calls=)?([\\d.]+)`, 'm').exec(info)?.[1] ?? 0)
  return {
    commands: field('total_commands_processed'),
    scripts: field('cmdstat_evalsha') + field('cmdstat_eval'),
    cpuUs: (field('used_cpu_user_main_thread') + field('used_cpu_sys_main_thread')) * 1e6,
  }
}

async function measure(servers, clients, batch) {
  const node = holdfast({ namespace: 'bench', queues: redis(servers[0].url), observe: [] })
  const queues = Array.from({ length: queueCount }, (_, index) => queue(node, `tenant-${index}`))
  let [sent, handled] = [0, 0]
  const handle = () => {
    handled += 1
  }
  for (const one of queues) one.consume(handle, { concurrency: 64 })
  await node.start()
  async function run(rounds) {
    const list = Array(batch).fill({ payload })
    async function sendTo(one) {
      for (let round = 0; round < rounds; round++) await one.sendAll(list)
    }
    await Promise.all(queues.map(sendTo))
    sent += rounds * batch * queueCount
    while (handled < sent) await passMs(5)
    return rounds * batch * queueCount
  }
  await run(2) // loads the scripts and declares the queues
  const before = await Promise.all(clients.map(usageOf))
  const count = await run(Math.ceil(messages / batch / queueCount))
  const after = await Promise.all(clients.map(usageOf))
  await node.stop()
  return (name) => after.map((one, index) => (one[name] - before[index][name]) / count)
}

console.log(
  '| primaries | sent at a time | commands for each message, by primary | in all | scripts | µs of Redis | share of the busiest | bound, messages/s |',
)
console.log('| --: | --: | --- | --: | --: | --: | --: | --: |')
for (const primaries of [1, 3, 6]) {
  const { servers, stop } = await redisCluster({ primaries, replicas: 0 })
  const clients = servers.map(({ url }) => new Redis(url))
  for (const batch of values.batch.split(',').map(Number)) {
    const each = await measure(servers, clients, batch)
    const commands = each('commands')
    const cells = [
      primaries,
      batch,
      commands.map((one) => one.toFixed(2)).join(', '),
      sum(commands).toFixed(2),
      sum(each('scripts')).toFixed(2),
      sum(each('cpuUs')).toFixed(1),
      `${Math.round((100 * Math.max(...commands)) / sum(commands))} %`,
      Number((1e6 / Math.max(...each('cpuUs'))).toPrecision(2)).toLocaleString('en'),
    ]
    console.log(`| ${cells.join(' | ')} |`)
  }
  for (const client of clients) client.disconnect()
  await stop()
}
