/** Servers with a fixed capacity and a queue without bounds, which do not notice that a caller has left. */
import { describe, expect, it } from 'vitest'
import { circuitBreaker, policy } from '../../../../src/api/resilience.ts'
import { powerOfTwo, upstream } from '../../../../src/api/services.ts'
import { endpointAt } from '../../../../src/features/services/endpoint.ts'
import { reverseProxy } from '../../../../src/features/services/gateway/reverse-proxy.ts'
import { stickyPool } from '../../../../src/features/services/gateway/sticky-pool.ts'
import { serviceQueue } from '../../../../src/features/services/retries/service-queue.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { overload, workerPool } from '../open-load.ts'

const timeoutMs = 1_000
const capacity = 120

function servers(runtime, count) {
  const pool = () => workerPool(runtime, 3 / count, 25)
  return new Map(Array.from({ length: count }, (_, index) => [`s${index}:80`, pool()]))
}

/** A request of a client that sends no deadline, and disconnects at its timeout. */
function request({ timers }, proxy, backends) {
  return new Promise((resolve, reject) => {
    let onOver = () => {}
    function end(code) {
      timer.cancel()
      onOver()
      if (code === undefined) resolve()
      else reject({ code })
    }
    const timer = timers.schedule(timeoutMs, () => end('disconnected'))
    function forward({ address, responded, ended }) {
      let isCancelled = false
      backends
        .get(address)()
        .then(() => {
          if (isCancelled) return
          responded(200)
          ended('completed')
          end()
        })
      return { isSent: true, commit: () => false, cancel: () => (isCancelled = true) }
    }
    const exchange = {
      method: 'GET',
      isComplete: true,
      isReplayable: true,
      header() {},
      forward,
      end,
    }
    proxy({ ...exchange, onOver: (listener) => (onOver = listener) }, { address: '10.0.0.1' })
  })
}

describe.each([
  [2, 1],
  [10, 1],
  [2, 3],
  [10, 3],
])('RP-9: at %i times the capacity of %i servers', (times, count) => {
  it.each([true, false])('an upstream keeps them useful (idempotent: %s)', (idempotent) =>
    withNode(async ({ node }) => {
      const backends = servers(node.runtime, count)
      const users = upstream(node, 'users', { endpoints: [...backends.keys()], timeoutMs })
      const call = () => users.run(({ address }) => backends.get(address)(), { idempotent })
      expect(await overload(node.runtime, capacity, times, call)).toBeGreaterThan(0.9)
    })(),
  )

  it(
    'so does a route of the gateway, whose timeout is longer than that of its clients',
    withNode(async ({ node: { runtime, observer } }) => {
      const backends = servers(runtime, count)
      const pool = stickyPool(powerOfTwo(), { runtime, observer, service: 'web' })
      pool.update([...backends.keys()].map((address) => endpointAt(address)))
      const proxy = reverseProxy({
        runtime,
        observer,
        pool,
        queue: serviceQueue({ runtime, observer }, 'web'),
        route: '/*',
        timeoutMs: 30_000,
        attemptsMax: 3,
        markFailed() {},
        report() {},
        fail: (exchange, { body }) => exchange.end(body.code),
      })
      const call = () => request(runtime, proxy, backends)
      expect(await overload(runtime, capacity, times, call)).toBeGreaterThan(0.9)
    }),
  )
})

it(
  'RP-9: the calls that an upstream sheds do not open its circuit breaker',
  withNode(async ({ node }) => {
    const backends = servers(node.runtime, 1)
    const guard = policy(node, 'users', [circuitBreaker({ failureShareMax: 0.5, openMs: 1_000 })])
    const users = upstream(node, 'users', { endpoints: ['s0:80'], timeoutMs, policy: guard })
    const call = () => users.run(backends.get('s0:80'))
    expect(await overload(node.runtime, capacity, 2, call)).toBeGreaterThan(0.9)
  }),
)
