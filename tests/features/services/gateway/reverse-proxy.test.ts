/** The decisions of the proxy in virtual time, under every mix of faults. Real sockets are in tests/features/services/gateway. */
import { expect, it } from 'vitest'
import { silentObserver as observer } from '../../../../src/core/observability/observer.ts'
import type { Timer } from '../../../../src/core/runtime/clock.ts'
import type {
  Forwarded,
  ForwardRequest,
  HttpExchange,
} from '../../../../src/core/runtime/http/exchange.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { Picker } from '../../../../src/features/services/balancing/picker.ts'
import { endpointAt } from '../../../../src/features/services/endpoint.ts'
import { reverseProxy } from '../../../../src/features/services/gateway/reverse-proxy.ts'
import { stickyPool } from '../../../../src/features/services/gateway/sticky-pool.ts'
import { serviceQueue } from '../../../../src/features/services/retries/service-queue.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

/** When the request arrives and when the attempt ends, in milliseconds of 3_000. */
const faults: Readonly<Record<string, { sent?: number; completed?: number; failed?: number }>> = {
  well: { sent: 1, completed: 200 },
  slow: { sent: 1, completed: 2_900 },
  dead: { failed: 1 },
  dying: { sent: 1, failed: 5 },
  hung: { sent: 1 },
  distant: { sent: 1_100, completed: 1_500 },
}
const names = Object.keys(faults)
/** Endpoints that are well after their first request, which they break or decline with a status. */
const firstFaults: Readonly<Record<string, 'broken' | number>> = {
  stale: 'broken',
  busy: 503,
  foreign: 421,
}
const mixes = names.flatMap((a) => names.flatMap((b) => names.map((c) => [a, b, c])))

async function run(
  runtime: Runtime,
  method: string,
  mix: string[],
  leavesMs = 5_000,
  attemptsMax = 3,
) {
  const seen = {
    arrivals: 0,
    unfinished: 0,
    open: new Set<Forwarded>(),
    answers: [] as string[],
    reports: [] as unknown[],
    /** How long each attempt has counted for. */
    durationsMs: [] as number[],
  }
  const endpoints = mix.map((fault, index) => ({ ...endpointAt(fault), id: String(index) }))
  const inOrder: Picker = {
    name: 'in-order',
    update() {},
    pick(tried) {
      const endpoint = endpoints.find(({ id }) => !tried?.has(id)) ?? endpoints[0]
      seen.unfinished += 1
      function finish(_: string, tookMs: number): void {
        seen.unfinished -= 1
        seen.durationsMs.push(tookMs)
      }
      return endpoint && { endpoint, finish }
    },
  }
  const asked = new Set<string>()
  function forward({ address, responded, declines, ended }: ForwardRequest): Forwarded {
    const firstFault = asked.has(address) ? undefined : firstFaults[address]
    const fault = faults[firstFault === 'broken' ? 'dying' : address] ?? faults.well
    const status = typeof firstFault === 'number' ? firstFault : 200
    asked.add(address)
    const timers: Timer[] = []
    const at = (ms: number | undefined, act: () => void) =>
      ms && timers.push(runtime.timers.schedule(ms, act))
    const forwarded = {
      isSent: false,
      commit: () => false,
      cancel() {
        for (const timer of timers) timer.cancel()
        seen.open.delete(forwarded)
      },
    }
    at(fault?.sent, () => {
      forwarded.isSent = true
      seen.arrivals += 1
    })
    at(fault?.failed, () => ended('failed'))
    at(fault?.completed, () => {
      if (declines?.(status, false)) return
      seen.answers.push(status === 200 ? 'served' : String(status))
      responded(status)
      ended('completed')
    })
    seen.open.add(forwarded)
    return forwarded
  }
  const balancer = { balancer: 'in-order', picker: () => inOrder }
  const pool = stickyPool(balancer, { runtime, observer, service: 'web' })
  const onOver = (listener: () => void): void => void runtime.timers.schedule(leavesMs, listener)
  const header: HttpExchange['header'] = () => undefined
  const exchange = {
    header,
    method,
    isComplete: true,
    isReplayable: true,
    forward,
    onOver,
  } as HttpExchange
  reverseProxy({
    runtime,
    observer,
    pool,
    queue: serviceQueue({ runtime, observer }, 'web'),
    route: '/*',
    noEndpoint: 'no endpoint',
    timeoutMs: 3_000,
    attemptsMax,
    idempotent: false,
    isSticky: false,
    retryStatuses: new Set([503]),
    markFailed() {},
    report: (_, { next }) => void seen.reports.push(next),
    fail: (_, { body }) => void seen.answers.push(body.outcome),
  })(exchange, { address: '10.0.0.1', isSecure: false })
  await sleep(runtime.timers, 4_000)
  expect([seen.unfinished, seen.open.size], `LB-2: ${mix}`).toEqual([0, 0])
  return seen
}

function forEachMix(check: (runtime: Runtime, mix: string[]) => Promise<void>) {
  return async () => {
    await inVirtualTime(async (_, runtime) => {
      await Promise.all(mixes.map((mix) => check(runtime, mix)))
    })
  }
}

it(
  'DS-2: a GET is served if any endpoint is well, or the first one only slow',
  forEachMix(async (runtime, mix) => {
    const { answers: responses } = await run(runtime, 'GET', mix)
    expect(responses, `${mix}`).toHaveLength(1)
    if (mix.includes('well') || mix[0] === 'slow') expect(responses, `${mix}`).toEqual(['served'])
  }),
)

it(
  'DS-2: a POST arrives at most once, and is "not applied" exactly if it never has',
  forEachMix(async (runtime, mix) => {
    const { answers: responses, arrivals, reports } = await run(runtime, 'POST', mix)
    const final = reports.filter((next) => next !== 'retried')
    expect(final, `${mix}`).toHaveLength(responses[0] === 'served' ? 0 : 1)
    expect(responses, `${mix}`).toHaveLength(1)
    expect(arrivals, `${mix}`).toBe(responses[0] === 'not-applied' ? 0 : 1)
    const reached = mix.find((fault) => fault !== 'dead' && fault !== 'distant')
    if (reached === 'well') expect(responses, `${mix}`).toEqual(['served'])
  }),
)

it('DS-2: with one attempt, a slow connection is replaced, and a slow response is awaited', () =>
  inVirtualTime(async (_, runtime) => {
    for (const mix of [
      ['distant', 'well'],
      ['slow', 'well'],
    ])
      expect(await run(runtime, 'GET', mix, 5_000, 1)).toMatchObject({
        arrivals: 1,
        answers: ['served'],
        reports: mix[0] === 'slow' ? [] : ['retried'],
      })
  }))

it('DS-2: when the client leaves, all attempts end and no other begins', async () => {
  await inVirtualTime(async (_, runtime) => {
    const seen = await run(runtime, 'GET', ['hung', 'hung', 'well'], 1_500)
    expect(seen).toMatchObject({ arrivals: 2, answers: [] })
  })
})

it('a hedged attempt that had less time than the winner is not measured', async () => {
  await inVirtualTime(async (_, runtime) => {
    const { durationsMs } = await run(runtime, 'GET', ['slow', 'hung', 'hung'])
    expect(durationsMs).toEqual([0, 0, expect.any(Number)])
  })
})

it.each([
  ['GET', 'stale', 'dead'],
  ['GET', 'dead', 'stale'],
  ['GET', 'busy', 'dead'],
  ['PUT', 'busy', 'dead'],
])('a %s to [%s, %s] is retried on the only endpoint that it can reach', (method, ...mix) =>
  inVirtualTime(async (_, runtime) => {
    expect(await run(runtime, method, mix)).toMatchObject({ arrivals: 2, answers: ['served'] })
  }),
)

it('DS-2: a POST that gets 421 and reaches no other endpoint is "not applied"', () =>
  inVirtualTime(async (_, runtime) => {
    const answersOf = async (other: string) =>
      (await run(runtime, 'POST', ['foreign', other])).answers
    expect([await answersOf('dead'), await answersOf('dying')]).toEqual([
      ['not-applied'],
      ['unknown'],
    ])
  }))
