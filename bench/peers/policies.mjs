// What it costs to wrap an async no-op in retry + timeout + circuit breaker + bulkhead.
// Instance: call() => Promise<number>, the no-op through all policies. Values are nanoseconds a call,
// with the bare await included (subtract the floor for the overhead alone).
import {
  bulkhead,
  ConsecutiveBreaker,
  circuitBreaker,
  ExponentialBackoff,
  handleAll,
  retry,
  SamplingBreaker,
  TimeoutStrategy,
  timeout,
  wrap,
} from 'cockatiel'
import { holdfast as open } from 'holdfast'
import {
  circuitBreaker as breaking,
  timeout as limit,
  policy,
  retry as retrying,
  bulkhead as room,
} from 'holdfast/resilience'
import CircuitBreaker from 'opossum'
import { bench, check, now, version } from './lib.mjs'

const noop = async () => 42

const policies = () => ({
  retry: retry(handleAll, { maxAttempts: 3, backoff: new ExponentialBackoff() }),
  timeout: timeout(1000, TimeoutStrategy.Cooperative),
  // by default it aborts its signal after every call, and each abort builds a DOMException with a stack
  timeoutNoAbort: timeout(1000, { strategy: TimeoutStrategy.Cooperative, abortOnReturn: false }),
  breaker: circuitBreaker(handleAll, {
    halfOpenAfter: 1000,
    breaker: new SamplingBreaker({ threshold: 0.5, duration: 10_000 }),
  }),
  consecutive: circuitBreaker(handleAll, {
    halfOpenAfter: 1000,
    breaker: new ConsecutiveBreaker(5),
  }),
  bulkhead: bulkhead(1000, 1000),
})
const cockatiel =
  (...names) =>
  async () => {
    const all = policies()
    const policy = wrap(...names.map((name) => all[name]))
    return { call: () => policy.execute(noop) }
  }
const opossum = async () => {
  const breaker = new CircuitBreaker(noop, { timeout: 1000, capacity: 1000, resetTimeout: 1000 })
  return { call: () => breaker.fire(), close: () => breaker.shutdown() }
}
const node = open({ namespace: 'bench' })
const holdfast =
  (...rules) =>
  async () => {
    const rulesOf = policy(node, rules.map(({ rule }) => rule).join(' and '), rules)
    return { call: () => rulesOf.run(noop) }
  }
const hfRetry = retrying({ attemptsMax: 3 })
const hfTimeout = limit({ timeoutMs: 1_000 })
const four = policy(node, 'four', [
  hfTimeout,
  hfRetry,
  breaking({ failureShareMax: 0.5, openMs: 1_000 }),
  room({ concurrency: 1_000 }),
])
const holdfastFour = (name, work) => ({
  name,
  version: version('holdfast'),
  open: async () => ({ call: () => four.run(work) }),
})
const handBoth = async () => ({
  call: () =>
    new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error('late')), 1_000)
      ;(async () => {
        for (let n = 1; ; n++)
          try {
            return await noop()
          } catch (e) {
            if (n === 3) throw e
          }
      })().then(
        (v) => (clearTimeout(timer), resolve(v)),
        (e) => (clearTimeout(timer), reject(e)),
      )
    }),
})
// The least that keeps the four promises: a counter, a state, a timer that is armed once, a loop.
const byHand = async () => {
  let [inside, failures, armed] = [0, 0, false]
  const deadlines = new Map()
  const sweep = () => {
    armed = false
    for (const [key, { at, reject }] of deadlines)
      if (at < Date.now()) (deadlines.delete(key), reject(new Error('timeout')))
    if (deadlines.size > 0) arm()
  }
  const arm = () => {
    if (!armed) ((armed = true), setTimeout(sweep, 50).unref())
  }
  const call = async () => {
    if (inside >= 1000) throw new Error('full')
    inside++
    try {
      for (let attempt = 1; ; attempt++) {
        if (failures >= 5) throw new Error('open')
        const key = {}
        try {
          const late = new Promise((_, reject) =>
            deadlines.set(key, { at: Date.now() + 1000, reject }),
          )
          arm()
          const result = await Promise.race([noop(), late])
          failures = 0
          return result
        } catch (e) {
          failures++
          if (attempt === 4) throw e
        } finally {
          deadlines.delete(key)
        }
      }
    } finally {
      inside--
    }
  }
  return { call }
}

const serial = async ({ call }, ms) => {
  check((await call()) === 42, 'the result comes through')
  let calls = 0
  const start = now()
  while (now() - start < ms) for (let i = 0; i < 500; i++, calls++) await call()
  return { value: ((now() - start) * 1e6) / calls }
}
const wide = async ({ call }, ms) => {
  let calls = 0
  const start = now()
  while (now() - start < ms) {
    const batch = []
    for (let i = 0; i < 100; i++, calls++) batch.push(call())
    await Promise.all(batch)
  }
  return { value: ((now() - start) * 1e6) / calls }
}

const v = version('cockatiel')
await bench({
  subject: 'policies',
  seconds: 0.2,
  rounds: 5,
  contestants: [
    {
      name: 'bare await',
      version: process.version,
      floor: true,
      open: async () => ({ call: noop }),
    },
    { name: 'retry+timeout by hand', version: process.version, open: handBoth },
    {
      name: 'holdfast timeout+retry+budget',
      version: version('holdfast'),
      open: holdfast(hfTimeout, hfRetry),
    },
    { name: 'holdfast retry only', version: version('holdfast'), open: holdfast(hfRetry) },
    { name: 'holdfast timeout only', version: version('holdfast'), open: holdfast(hfTimeout) },
    {
      name: 'cockatiel timeout+retry noAbort',
      version: v,
      open: cockatiel('timeoutNoAbort', 'retry'),
    },
    { name: 'cockatiel timeout+retry', version: v, open: cockatiel('timeout', 'retry') },
    holdfastFour('holdfast four policies', noop),
    holdfastFour(
      'holdfast four policies reading signal',
      async ({ signal }) => signal.aborted || 42,
    ),
    {
      name: 'holdfast timeout around a cockatiel breaker',
      version: v,
      open: holdfast(hfTimeout, policies().breaker),
    },
    { name: 'four policies by hand', version: process.version, open: byHand },
    {
      name: 'cockatiel retry+breaker+bulkhead+timeout',
      version: v,
      open: cockatiel('retry', 'breaker', 'bulkhead', 'timeout'),
    },
    {
      name: 'the same noAbort',
      version: v,
      open: cockatiel('retry', 'breaker', 'bulkhead', 'timeoutNoAbort'),
    },
    {
      name: 'the same, consecutive breaker too',
      version: v,
      open: cockatiel('retry', 'consecutive', 'bulkhead', 'timeoutNoAbort'),
    },
    {
      name: 'opossum timeout+breaker+capacity (no retry)',
      version: version('opossum'),
      open: opossum,
    },
    { name: 'cockatiel retry only', version: v, open: cockatiel('retry') },
    { name: 'cockatiel breaker only', version: v, open: cockatiel('breaker') },
    { name: 'cockatiel bulkhead only', version: v, open: cockatiel('bulkhead') },
    { name: 'cockatiel timeout only', version: v, open: cockatiel('timeout') },
    { name: 'cockatiel timeout only noAbort', version: v, open: cockatiel('timeoutNoAbort') },
  ],
  measures: [
    { metric: 'serial', unit: 'ns/call', better: 'lower', run: serial },
    { metric: '100-at-once', unit: 'ns/call', better: 'lower', run: wide },
  ],
})
