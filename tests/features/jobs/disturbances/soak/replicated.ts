/** A primary and a standby behind one address. They can fail over any number of times, and lose no acknowledged write. */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Cutter,
  cutter,
  type EngineServer,
  postgresGroup,
  redisServer,
} from '../../../../../src/api/testing/engines.ts'
import { postgresQuery } from '../../../../../src/testing/engines/postgres/postgres-query.ts'
import { redisCommand } from '../../../../../src/testing/engines/redis/redis-command.ts'
import { until } from '../../../../../src/testing/engines/until.ts'
import { postgres, redis, type Server } from '../servers.ts'
import { patienceMs } from '../system.ts'

export type SoakEngine = 'postgres' | 'redis'

export interface Replicated extends Server {
  primaryPort(): number
  /** Promotes the standby, moves the address and kills the former primary. */
  failOver(): Promise<void>
  /** Makes the former primary the standby. */
  rejoin(): Promise<void>
}

interface Pair {
  readonly servers: readonly EngineServer[]
  promote(primary: EngineServer, standby: EngineServer, address: Cutter): Promise<void>
  rejoin(primary: EngineServer, standby: EngineServer): Promise<void>
}

/** The primary crashes, and its synchronous standby takes over. */
async function postgresPair(): Promise<Pair> {
  const group = await postgresGroup(2, { settings: { wal_keep_size: '64MB' } })
  const query = ({ port }: EngineServer, text: string) => postgresQuery(port, text, patienceMs)
  async function synchronize(primary: EngineServer): Promise<void> {
    const untilStandby = (condition: string) =>
      until(
        `the standby has ${condition}`,
        patienceMs,
        async () =>
          (await query(primary, `select 1 from pg_stat_replication where ${condition}`)).length ===
          1,
      )
    await untilStandby(`state = 'streaming'`)
    await query(primary, `alter system set synchronous_standby_names = '*'`)
    await query(primary, 'select pg_reload_conf()')
    await untilStandby(`sync_state = 'sync'`)
  }
  await synchronize(group.servers[0] as EngineServer)
  return {
    servers: group.servers,
    async promote(primary, standby, address) {
      await primary.kill()
      await query(standby, 'select pg_promote(true, 60)')
      address.moveTo(standby.url)
    },
    async rejoin(primary, standby) {
      await group.rewind(standby, primary)
      await synchronize(primary)
      // A promoted standby reuses no free page of an index until a vacuum, and the next failover is only two minutes away.
      await query(primary, 'vacuum')
    },
  }
}

/** Redis replicates asynchronously, so only `FAILOVER` loses nothing: it pauses writes until the replica has caught up. */
async function redisPair(): Promise<Pair> {
  const servers = [await redisServer(), await redisServer()] as const
  const untilInfo = ({ port }: EngineServer, text: string) =>
    until(`Redis reports ${text}`, patienceMs, async () =>
      String(await redisCommand(port, 'INFO', 'replication')).includes(text),
    )
  async function follow(primary: EngineServer, standby: EngineServer): Promise<void> {
    await redisCommand(standby.port, 'REPLICAOF', primary.host, String(primary.port))
    await untilInfo(standby, 'master_link_status:up')
  }
  await follow(...servers)
  return {
    servers,
    async promote(primary, standby, address) {
      await redisCommand(primary.port, 'FAILOVER')
      await untilInfo(standby, 'role:master')
      // As after a change in DNS, the open connections lead to a replica for a while.
      address.moveTo(standby.url, { keepsConnections: true })
      await sleep(1_000)
      await primary.kill()
    },
    async rejoin(primary, standby) {
      await standby.restart()
      await follow(primary, standby)
    },
  }
}

export async function startReplicated(engine: SoakEngine): Promise<Replicated> {
  const pair = await { postgres: postgresPair, redis: redisPair }[engine]()
  let [primary, standby] = pair.servers as [EngineServer, EngineServer]
  const address = await cutter(primary.url)
  const connect = () => ({ postgres, redis })[engine]({ ...primary, stop: async () => {} })
  let operator = await connect()
  // Connections are counted in the background, and a count must not overlap a failover.
  let last: Promise<unknown> = Promise.resolve()
  function inTurn<Value>(action: () => Promise<Value>): Promise<Value> {
    const result = last.then(action)
    last = result
    return result
  }
  return {
    ...operator,
    url: address.url,
    primaryPort: () => primary.port,
    countConnections: () => inTurn(() => operator.countConnections()),
    killConnections: () => operator.killConnections(),
    lockTables: (lock) => operator.lockTables(lock),
    ...(operator.lockJobs && { lockJobs: (ids) => (operator as Required<Server>).lockJobs(ids) }),
    failOver: () =>
      inTurn(async () => {
        await operator[Symbol.asyncDispose]()
        await pair.promote(primary, standby, address)
        ;[primary, standby] = [standby, primary]
        operator = await connect()
      }),
    rejoin: () => pair.rejoin(primary, standby),
    async [Symbol.asyncDispose]() {
      await address.close()
      await Promise.all(pair.servers.map((server) => server.stop()))
      await operator[Symbol.asyncDispose]()
    },
  }
}
