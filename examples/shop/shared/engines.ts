/**
 * Engines by name or URL: which driver serves each port of the shop, as `holdfast up` was told.
 */
import type { PortDrivers } from 'holdfast'
import type { ServiceContext } from 'holdfast/cli'
import { clusterPlan } from '../cluster/cluster-plan.ts'
import type { DatabasePlace } from './databases.ts'

type Chosen = Pick<ServiceContext, 'dataFolder' | 'drivers' | 'onStop'>

/** Connections of one process to one Postgres, at most: the shop has eight processes, and Postgres a hundred. */
const connectionsMax = 10

export interface Engines extends Pick<DatabasePlace, 'openTables'> {
  readonly drivers: PortDrivers
  /** The database of the shop's tables, if they are not in files. */
  readonly tablesDriver?: PortDrivers['database']
}

/** Ports whose engine is `sqlite` are left to whoever makes the node: it knows the file. */
export async function enginesOf(context: Chosen): Promise<Engines> {
  const { otherwise, ...chosen } = context.drivers
  const opened = new Map<string, ReturnType<typeof driverOf>>()
  const drivers: Record<string, unknown> = {}
  for (const [port, engine] of Object.entries(chosen)) {
    if (engine === 'sqlite') continue
    // One driver for all its ports: one connection, one session.
    const driver = opened.get(engine) ?? driverOf(engine, context)
    opened.set(engine, driver)
    drivers[port] = await driver
  }
  if (chosen.leases.startsWith('redis:')) drivers.rates = drivers.leases
  if (!isPostgres(otherwise)) return { drivers }
  drivers.search = await (opened.get(otherwise) ?? driverOf(otherwise, context))
  drivers.logs = drivers.search
  drivers.jobs = drivers.search
  const { postgresTables } = await import('./postgres-tables.ts')
  const tablesDriver = drivers.search as PortDrivers['database']
  return { drivers, tablesDriver, openTables: postgresTables(await poolOf(otherwise, context)) }
}

async function driverOf(engine: string, context: Chosen) {
  if (engine === 'cluster') {
    const { cluster } = await import('holdfast/drivers/cluster')
    const { members, secret } = await clusterPlan(context.dataFolder)
    return cluster({ members: Object.values(members), secret })
  }
  // `etcd://one:2379,two:2379,three:2379`
  const [scheme, hosts = ''] = engine.split('://')
  if (scheme === 'etcd') {
    const { etcd } = await import('holdfast/drivers/etcd')
    return etcd(hosts.split(',').map((host) => `http://${host}`))
  }
  if (scheme === 'zookeeper') {
    const { zookeeper } = await import('holdfast/drivers/zookeeper')
    return zookeeper(hosts.split(','))
  }
  if (isPostgres(engine)) {
    const { postgres } = await import('holdfast/drivers/postgres')
    return postgres(await poolOf(engine, context))
  }
  if (engine.startsWith('amqp:')) {
    const { rabbitmq } = await import('holdfast/drivers/rabbitmq')
    return rabbitmq(engine)
  }
  const { Redis } = await import('ioredis')
  const { redis } = await import('holdfast/drivers/redis')
  const client = new Redis(engine)
  context.onStop(() => client.disconnect())
  return redis(client)
}

function isPostgres(engine: string): boolean {
  return /^postgres(ql)?:/.test(engine)
}

async function poolOf(url: string, { onStop }: Chosen) {
  const { default: pg } = await import('pg')
  // Money and counts are whole and below 2^53.
  const types = {
    getTypeParser: (type: number, format?: 'text' | 'binary') =>
      type === 20 || type === 1700 ? Number : pg.types.getTypeParser(type, format as 'text'),
  }
  const pool = new pg.Pool({ connectionString: url, max: connectionsMax, types })
  // Whoever asks next hears of it.
  pool.on('error', () => {})
  onStop(() => pool.end())
  return pool
}
