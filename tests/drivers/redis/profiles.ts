/** The conformance cases of every port, through the public driver, on a production profile of Redis. */

import { Cluster, Redis } from 'ioredis'
import { createClient, createCluster } from 'redis'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { cutter, engineSuiteWith, type RedisProfile } from '../../../src/api/testing/engines.ts'
import { tellAll } from '../../../src/core/observability/observer.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cacheStoreCases } from '../../../src/testing/conformance/cache/cache.conformance.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { jobStoreCases } from '../../../src/testing/conformance/jobs/jobs.conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { logStoreCases } from '../../../src/testing/conformance/logs/logs.conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'
import { rateStoreCases } from '../../../src/testing/conformance/rates/rates.conformance.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { registryCases } from '../../../src/testing/conformance/registry/registry.conformance.ts'

export const casesByPort = {
  leases: leaseStoreCases,
  registry: registryCases,
  records: recordStoreCases,
  queues: queueStoreCases,
  logs: logStoreCases,
  cache: cacheStoreCases,
  rates: rateStoreCases,
  jobs: jobStoreCases,
}

export const clients = {
  ioredis: {
    server: (url, options = {}) => new Redis(url, { lazyConnect: true, ...options }),
    cluster: (url, natMap = {}, options = {}) =>
      new Cluster([url], { lazyConnect: true, natMap, ...options }),
  },
  'node-redis': {
    server: (url, options = {}) => createClient({ url, ...options }),
    cluster: (url, nodeAddressMap = {}, options = {}) =>
      createCluster({ rootNodes: [{ url }], nodeAddressMap, ...options }),
  },
}

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** A proxy before each server of the profile. */
async function networkOf(profile) {
  const urls = profile.cluster?.servers.map(({ url }) => url) ?? [profile.url]
  const proxies = await Promise.all(urls.map((url) => cutter(url)))
  const addresses = proxies.map(({ host, port }, at) => [new URL(urls[at]).host, { host, port }])
  const onAll =
    (method) =>
    (...values) =>
      void proxies.map((proxy) => proxy[method](...values))
  return {
    url: proxies[0].url,
    addressMap: Object.fromEntries(addresses),
    ...Object.fromEntries(
      ['cut', 'reset', 'hold', 'heal', 'delay'].map((one) => [one, onAll(one)]),
    ),
    close: () => Promise.all(proxies.map((proxy) => proxy.close())),
  }
}

/**
 * @param run `start` starts the profile. `applies(port, title)` chooses cases. `opened(profile)` runs when the store of a
 * case is open, and `ended(profile)` after the case.
 */
export function conformsOn(title, run) {
  const { engine = 'redis', client = 'ioredis', applies = () => true, clientOptions } = run
  engineSuite(engine, `${title}, over ${client}`, () => {
    const runtime = nodeRuntime()
    let profile: RedisProfile
    beforeAll(async () => {
      profile = await run.start()
    })
    afterAll(async () => {
      await profile.stop()
      await runtime.close()
    })

    async function runCase(port, one, skip) {
      const ends = []
      async function open({ url, addressMap }) {
        const made = profile.cluster
          ? clients[client].cluster(url, addressMap, clientOptions)
          : clients[client].server(url, clientOptions)
        const context = { runtime, namespace: 'test', observer: tellAll([]), ports: [port] }
        const stores = await redis(made).open(context)
        ends.unshift(stores.close)
        return stores[port]
      }
      async function proxied() {
        const network = await networkOf(profile)
        ends.push(network.close)
        return { network, store: await open(network) }
      }
      const { network, store } = await proxied()
      try {
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await run.opened?.(profile)
        await one.run({
          store,
          network,
          runtime,
          another: () => open(profile),
          async mortal() {
            const own = await proxied()
            return { store: own.store, die: own.network.cut }
          },
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${runtime.random.id('case')}`,
        })
      } finally {
        network.heal()
        for (const end of ends) await end()
        await run.ended?.(profile)
      }
    }

    for (const [port, cases] of Object.entries(casesByPort)) {
      for (const one of cases.filter((each) => applies(port, formatTitle(each)))) {
        it(`${port}: ${formatTitle(one)}`, ({ skip }) => runCase(port, one, skip))
      }
    }
  })
}
