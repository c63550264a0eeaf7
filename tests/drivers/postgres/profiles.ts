/** The conformance cases of every port, through `postgres()`, on the production profiles of the test kit. */
import pg from 'pg'
import postgresJs from 'postgres'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { type PostgresOptions, postgres } from '../../../src/api/drivers/postgres.ts'
import { migrate } from '../../../src/api/migrations.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  engineSuiteWith,
  type PostgresProfiles,
  postgresProfile,
} from '../../../src/api/testing/engines.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cacheStoreCases } from '../../../src/testing/conformance/cache/cache.conformance.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { databaseCases } from '../../../src/testing/conformance/database/database.conformance.ts'
import { jobStoreCases } from '../../../src/testing/conformance/jobs/jobs.conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { logStoreCases } from '../../../src/testing/conformance/logs/logs.conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'
import { rateStoreCases } from '../../../src/testing/conformance/rates/rates.conformance.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { registryCases } from '../../../src/testing/conformance/registry/registry.conformance.ts'
import { searchStoreCases } from '../../../src/testing/conformance/search/search.conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

const casesByPort = {
  leases: leaseStoreCases,
  registry: registryCases,
  records: recordStoreCases,
  queues: queueStoreCases,
  logs: logStoreCases,
  cache: cacheStoreCases,
  rates: rateStoreCases,
  search: searchStoreCases,
  database: databaseCases,
  jobs: jobStoreCases,
}

/** A watcher that polls is woken at every interval. */
const needsNotifications = /watch wakes after a write that asks for it, not after others/

export const clients = {
  pg(connectionString: string, max = 5) {
    const client = new pg.Pool({ connectionString, max })
    return { client, end: () => client.end() }
  },
  'postgres.js'(url: string, max = 5) {
    const client = postgresJs(url, { max, transform: postgresJs.camel, onnotice() {} })
    return { client, end: () => client.end({ timeout: 1 }) }
  },
}

interface SetUp {
  readonly profile: Parameters<typeof postgresProfile>[0]
  readonly client: keyof typeof clients
  readonly settings?: Record<string, string>
  readonly options?: PostgresOptions
  readonly isDirect?: boolean
  readonly ports?: readonly string[]
}

export function conformsOn(title: string, setUp: SetUp): void {
  const { profile: name, settings, options, ports = Object.keys(casesByPort) } = setUp
  const engines = { pooled: ['postgres', 'pgbouncer'], newest: ['postgres18'] }[name]
  engineSuite(engines ?? 'postgres', `${title}, over ${setUp.client}`, () => {
    const runtime = nodeRuntime()
    let profile: PostgresProfiles[keyof PostgresProfiles]

    beforeAll(async () => {
      // One case has 21 processes, each with several connections.
      profile = await postgresProfile(name, { settings: { max_connections: '200', ...settings } })
      const owner = name === 'least-privilege' ? profile.ownerUrl : profile.url
      await migrate(postgres(owner, { schema: options?.schema }), { grant: profile.role })
      await profile.failOver?.()
    })
    afterAll(() => profile.stop().then(() => runtime.close()))

    /** A process of its own, behind proxies that the case can cut. */
    async function open(port: string, namespace: string, ends: (() => Promise<void>)[]) {
      const urls = setUp.isDirect ? [profile.url, profile.ownerUrl] : [profile.url]
      const proxies = await Promise.all(urls.map((url) => cutter(url)))
      ends.push(...proxies.map((proxy) => proxy.close))
      const { client, end } = clients[setUp.client](proxies[0].url, profile.occupy ? 1 : 5)
      ends.push(end)
      if (profile.occupy) ends.push(await profile.occupy(client))
      const driver = postgres(client, { ...options, direct: proxies[1]?.url })
      const stores = await driver.open({ runtime, namespace, observer: silentObserver })
      ends.push(stores.close)
      return { store: stores[port], die: () => void proxies.map((proxy) => proxy.cut()) }
    }

    for (const port of ports) {
      for (const one of casesByPort[port]) {
        test(`${port}: ${formatTitle(one)}`, async ({ skip, onTestFinished }) => {
          const isPolling = name === 'pooled' && !setUp.isDirect
          if (isPolling && needsNotifications.test(formatTitle(one))) skip('it polls')
          if (name === 'least-privilege' && port === 'database') skip('its cases create tables')
          const ends: (() => Promise<void>)[] = []
          onTestFinished(async () => {
            for (const end of ends.toReversed()) await end()
          })
          const namespace = runtime.random.id('case').slice(0, 12)
          const openKillable = () => open(port, namespace, ends)
          const { store } = await openKillable()
          const reason = one.skip?.(store)
          if (reason !== undefined) skip(reason)
          await one.run({
            store,
            runtime,
            mortal: openKillable,
            another: async () => (await openKillable()).store,
            passMs: (durationMs) => sleep(runtime.timers, durationMs),
            unique: (label) => `${label}-${runtime.random.id('case').slice(0, 8)}`,
          })
        })
      }
    }
  })
}
