/**
 * How long the real engines of `holdfast/testing/engines` take to start, to come back after `kill -9`, and to fail
 * over: median and worst of several runs. `node bench/engine-starts.mjs [runs] [engine…]`
 */
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import * as engines from 'holdfast/testing/engines'

const [runs = '5', ...chosen] = process.argv.slice(2)

const single = (start) => async (measure) => {
  const server = await measure('start', start)
  await server.kill()
  await measure('after kill -9', () => server.restart())
  await server.stop()
}
const group = (start) => async (measure) => {
  const servers = await measure('start', start)
  await measure('failover', () => servers.failOver())
  await servers.stop()
}
const subjects = {
  redis: single(engines.redisServer),
  'redis with sentinels': group(engines.redisSentinel),
  valkey: single(engines.valkeyServer),
  postgres: single(engines.postgresServer),
  'postgres with a standby': group(engines.postgresReplicated),
  async pgbouncer(measure) {
    const postgres = await engines.postgresServer()
    await single(() => engines.pgbouncer(postgres))(measure)
    await postgres.stop()
  },
  mariadb: single(engines.mariadbServer),
  etcd: single(engines.etcdServer),
  zookeeper: single(engines.zookeeperServer),
  memcached: single(engines.memcachedServer),
  kafka: single(engines.kafkaServer),
  nats: single(engines.natsServer),
  rabbitmq: single(engines.rabbitmqServer),
}

for (const [name, subject] of Object.entries(subjects)) {
  if (chosen.length > 0 && !chosen.includes(name)) continue
  const timesMs = {}
  const measure = async (what, body) => {
    const startedMs = performance.now()
    const result = await body()
    timesMs[what] = [...(timesMs[what] ?? []), Math.round(performance.now() - startedMs)]
    return result
  }
  for (let run = 0; run < Number(runs); run += 1) await subject(measure)
  const cells = Object.entries(timesMs).map(([what, times]) => {
    times.sort((one, other) => one - other)
    return `${what} ${times[Math.floor(times.length / 2)]} ms (worst ${times.at(-1)})`
  })
  console.log(`${name}: ${cells.join(', ')}`)
}
