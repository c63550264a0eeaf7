// Deployments of the guarantee matrix: how each is started, restarted and failed over. `lag` comes before the holder takes its
// leases, so that a failover meets the worst case: a replica that has missed them.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import * as kit from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { threeMembers } from '../../../drivers/cluster/chaos/members.mjs'

const each = (servers, act) => Promise.all(servers.map(act))

function deployment(servers, more = {}) {
  return {
    urls: servers.map(({ url }) => url),
    async restart() {
      await each(servers, (server) => server.kill())
      await each(servers, (server) => server.restart())
    },
    stop: () => each(servers, (server) => server.stop()),
    ...more,
  }
}

async function sendCommand({ url }, words) {
  const client = new Redis(url)
  return client.call(...words.split(' ')).finally(() => client.disconnect())
}

/** The replica loses its connection and cannot log in again. */
async function isolate(replica) {
  await sendCommand(replica, 'CONFIG SET masteruser nobody masterauth wrong')
  await sendCommand(replica, 'CLIENT KILL TYPE master')
}

async function redisPair(lags) {
  const primary = await kit.redisServer()
  const replica = await kit.redisServer({ settings: { replicaof: `127.0.0.1 ${primary.port}` } })
  while (!(await sendCommand(replica, 'ROLE')).includes('connected')) await sleep(50)
  return deployment([primary, replica], {
    urls: [primary.url],
    lag: () => lags && isolate(replica),
    async failOver() {
      await primary.kill()
      await sendCommand(replica, 'REPLICAOF NO ONE')
      // Without a replica `confirmedBy` grants nothing, so the old primary becomes one.
      await primary.restart()
      await sendCommand(primary, `REPLICAOF 127.0.0.1 ${replica.port}`)
      return replica.url
    },
  })
}

async function redisCluster() {
  const { servers } = await kit.redisCluster()
  return deployment(servers, {
    lag: () => each(servers.slice(3), isolate),
    async failOver() {
      await each(servers.slice(0, 3), (primary) => primary.kill())
      await each(servers.slice(3), (replica) => sendCommand(replica, 'CLUSTER FAILOVER TAKEOVER'))
    },
  })
}

async function redlock() {
  const masters = await each([1, 2, 3, 4, 5], () => kit.redisServer({ appendfsync: 'always' }))
  const failOver = async () => void (await each(masters.slice(0, 2), (master) => master.kill()))
  return deployment(masters, { failOver })
}

async function postgresPair(synchronous) {
  const settings = { max_connections: '200' }
  const { primary, standby, failOver } = await kit.postgresReplicated({ synchronous, settings })
  return deployment([primary, standby], {
    urls: [primary.url],
    lag: () => synchronous || standby.kill(),
    async failOver() {
      await primary.kill()
      if (!synchronous) await standby.restart()
      return (await failOver()).url
    },
  })
}

async function postgresPooled() {
  const pair = await postgresPair(true)
  const address = await kit.cutter(pair.urls[0])
  const pooler = await kit.pgbouncer(address, { poolSize: 20 })
  return {
    urls: [pooler.url],
    // PgBouncer would wait 15 s after a failed login.
    restart: () => pooler.kill().then(pair.restart).then(pooler.restart),
    async failOver() {
      await pooler.kill()
      address.moveTo(await pair.failOver())
      await pooler.restart()
    },
    stop: () => Promise.all([pooler.stop(), address.close(), pair.stop()]),
  }
}

const led = (servers, leaderOf) =>
  deployment(servers, { failOver: async () => (await leaderOf(servers)).kill() })

async function raftGroup(folder) {
  const group = await threeMembers(folder)
  await group.untilWhole()
  return {
    urls: group.addresses.map((address) => `tcp://${address}`),
    restart: () => each(group.ids, group.kill).then(() => each(group.ids, group.start)),
    failOver: async () => void (await group.kill(await group.untilLed())),
    stop: group.close,
  }
}

const file = (folder) => ({ urls: [`file://${join(folder, 'leases.db')}`], stop() {} })
const single = (start) => async () => deployment([await start()])
const behind = 'In the failover a replica that is behind is promoted.'
const leaderDies = 'Three members. In the failover the leader is killed.'

/** By the name that `drivers.mjs` knows. `failOver` gives a URL if the first address must lead there from now on. */
export const engines = {
  sqlite: { about: 'One file: no network and no server.', start: file },
  redis: { about: `A primary with an append-only file. ${behind}`, start: () => redisPair(true) },
  'redis-confirmed': {
    about: '`confirmedBy: 1`. In the failover the only replica is promoted.',
    start: () => redisPair(false),
  },
  'redis-cluster': {
    about: `Three primaries. ${behind} This is done for each primary.`,
    start: redisCluster,
  },
  redlock: {
    about: 'Five masters with `appendfsync always`. In the failover two are killed.',
    start: redlock,
  },
  postgres: { about: `An asynchronous standby. ${behind}`, start: () => postgresPair(false) },
  'postgres-synchronous': {
    about: 'In the failover a synchronous standby is promoted.',
    start: () => postgresPair(true),
  },
  'postgres-pgbouncer': {
    about:
      'Behind PgBouncer in transaction mode, without `direct`. In the failover a synchronous standby is promoted.',
    start: postgresPooled,
  },
  'postgres-advisory': {
    about: "`locks: 'advisory'`. In the failover a synchronous standby is promoted.",
    start: () => postgresPair(true),
  },
  mariadb: { about: 'One server.', start: single(kit.mariadbServer) },
  mysql: { about: 'One server, version 8.4.', start: single(kit.mysqlServer) },
  etcd: { about: leaderDies, start: async () => led(await kit.etcdCluster(), kit.etcdLeader) },
  zookeeper: {
    about: leaderDies,
    start: async () => led(await kit.zookeeperEnsemble(), kit.zookeeperLeader),
  },
  cluster: { about: `Holdfast's Raft cluster. ${leaderDies}`, start: raftGroup },
  memcached: { about: 'One server.', start: single(kit.memcachedServer) },
  s3: { about: 'One MinIO server.', start: single(kit.s3Server) },
  'planted-deadline': {
    about: 'A mutant that tests the checker: SQLite, with deadlines an hour late.',
    start: file,
  },
  'planted-token': {
    about: 'A mutant that tests the checker: SQLite, with a token that never grows.',
    start: file,
  },
}
