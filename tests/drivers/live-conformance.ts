/**
 * Conformance cases as live tests: on a real server, over each client that a driver takes, with a proxy between that
 * cuts connections and loses replies.
 */
import { Redis } from 'ioredis'
import pg from 'pg'
import postgres from 'postgres'
import { createClient } from 'redis'
import { afterAll, afterEach, beforeAll, describe, it } from 'vitest'
import { nodeRuntime } from '../../src/api/runtime/nodejs.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  etcdServer,
  mariadbServer,
  memcachedServer,
  mysqlServer,
  natsServer,
  opensearchServer,
  postgresServer,
  redisServer,
  s3Server,
  zookeeperServer,
} from '../../src/api/testing/engines.ts'
import type { Runtime } from '../../src/core/runtime/runtime.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import type { PostgresClient } from '../../src/drivers/postgres/client.ts'
import type { RedisClient } from '../../src/drivers/redis/client.ts'
import { type ConformanceCase, formatTitle } from '../../src/testing/conformance/conformance.ts'
import type { NetworkContext } from '../../src/testing/conformance/network-fixture.ts'

export interface LiveClient<Client> {
  readonly client: Client
  end(): Promise<void>
}

export const redisClients: Readonly<Record<string, (url: string) => LiveClient<RedisClient>>> = {
  ioredis: (url) => ({ client: new Redis(url, { lazyConnect: true }), end: async () => {} }),
  'node-redis': (url) => ({ client: createClient({ url }), end: async () => {} }),
}

export const postgresClients: Readonly<
  Record<string, (url: string) => LiveClient<PostgresClient>>
> = {
  pg(connectionString) {
    const client = new pg.Pool({ connectionString, max: 5 })
    client.on('error', () => {}) // a connection was cut
    return { client, end: () => client.end() }
  },
  'postgres.js'(url) {
    const client = postgres(url, { max: 5, onnotice: () => {} })
    return { client, end: () => client.end({ timeout: 1 }) }
  },
}

export interface OpenedStore<Store> {
  readonly store: Store
  close(): void | Promise<void>
}

export interface LiveStores<Store, Client> {
  readonly engine: keyof typeof servers
  readonly title: string
  /** Default: a server of the engine with the defaults of the test kit. */
  start?(): Promise<EngineServer>
  readonly clients: Readonly<Record<string, (url: string) => LiveClient<Client>>>
  open(
    client: Client,
    runtime: Runtime,
    namespace: string,
  ): OpenedStore<Store> | Promise<OpenedStore<Store>>
  /** Once for each server: tables. */
  prepare?(client: Client, runtime: Runtime): Promise<void>
  /** Why a case, by its name, cannot run in this set-up. */
  skip?(name: string): string | undefined
  /** What all clients have asked the server so far. */
  requests?(server: EngineServer): Promise<number>
}

interface LiveFixture<Store> extends NetworkContext<Store> {
  restart?(): Promise<void>
  requests?(): Promise<number>
}
type LiveCase<Store> = Omit<ConformanceCase<Store>, 'run'> & {
  run(fixture: LiveFixture<Store>): Promise<void>
}

const servers: Readonly<
  Record<
    | 'redis'
    | 'postgres'
    | 'mariadb'
    | 'mysql'
    | 'mysql9'
    | 'memcached'
    | 'etcd'
    | 'etcd3.6'
    | 'zookeeper'
    | 'nats'
    | 's3'
    | 'opensearch',
    () => Promise<EngineServer>
  >
> = {
  redis: () => redisServer(),
  postgres: () => postgresServer(),
  mariadb: () => mariadbServer(),
  mysql: () => mysqlServer(),
  mysql9: () => mysqlServer({ version: '9' }),
  memcached: () => memcachedServer(),
  nats: () => natsServer(),
  etcd: etcdServer,
  'etcd3.6': () => etcdServer({ engine: 'etcd3.6' }),
  s3: s3Server,
  opensearch: opensearchServer,
  zookeeper: zookeeperServer,
}
const engineSuite = engineSuiteWith(describe)

export function conformsLive<Store, Client>(
  stores: LiveStores<Store, Client>,
  cases: readonly LiveCase<Store>[],
): void {
  for (const [name, clientFor] of Object.entries(stores.clients)) {
    engineSuite(stores.engine, `${stores.title} over ${name}`, () => {
      const runtime = nodeRuntime()
      const namespace = `test-${runtime.identity.incarnation}`
      const ends: (() => Promise<void>)[] = []
      let server: EngineServer
      let network: Cutter
      let names = 0

      async function open(url: string): Promise<Store> {
        const { client, end } = clientFor(url)
        const { store, close } = await stores.open(client, runtime, namespace)
        ends.push(async () => {
          await close()
          await end()
        })
        return store
      }

      beforeAll(async () => {
        server = await (stores.start ?? servers[stores.engine])()
        network = await cutter(server.url)
        const { client, end } = clientFor(server.url)
        await stores.prepare?.(client, runtime)
        await end()
      })
      // Stores that stayed open would use up the server's connections.
      afterEach(async () => {
        await Promise.all(ends.splice(0).map((end) => end()))
      })
      afterAll(async () => {
        await network.close()
        await server.stop()
        await runtime.close()
      })

      for (const one of cases) {
        it(formatTitle(one), async ({ skip }) => {
          const store = await open(network.url)
          const reason = one.skip?.(store) ?? stores.skip?.(one.name)
          if (reason !== undefined) skip(reason)
          const fixture: LiveFixture<Store> = {
            store,
            network,
            runtime,
            another: () => open(server.url),
            async mortal() {
              const proxy = await cutter(server.url)
              ends.push(() => proxy.close())
              return { store: await open(proxy.url), die: () => proxy.cut() }
            },
            passMs: (durationMs) => sleep(runtime.timers, durationMs),
            unique(label) {
              names += 1
              return `${label}-${names}`
            },
          }
          const { requests } = stores
          if (requests) fixture.requests = () => requests(server)
          if (server.controlled) {
            fixture.restart = async () => {
              await server.kill()
              await server.restart()
            }
          }
          await one.run(fixture).finally(network.heal)
        })
      }
    })
  }
}
