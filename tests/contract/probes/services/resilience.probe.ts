import { setTimeout } from 'node:timers/promises'
import {
  type Allowance,
  bulkhead,
  circuitBreaker,
  hedge,
  limiter,
  policy,
  retry,
  timeout,
  tokenBucket,
} from '../../../../src/api/resilience.ts'
import { dynamicRules } from '../../../../src/index.ts'
import { check, eventually, gate, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'

const hourMs = 3_600_000
const policies = {
  name: 'resilience policies',
  covers: ['policy'],
  engines: ['redis'],
  callback: 'caller',
  keys: 'repeatable',
} as const

/** Defines the limiter of this key, which makes it a target. */
function targetOf(node, key: string): string {
  const name = key.slice(-60)
  limiter(node, name, { rate: tokenBucket({ count: 1, everyMs: hourMs }), outage: 'allow' })
  return `limiter/${name}`
}

export const probes = [
  probe({
    name: 'dynamic rules',
    covers: ['dynamicRules'],
    engines: ['redis', 'postgres', 'mysql'],
    hasBackgroundWork: true,
    historyMax: 50,
    define: ({ node }) => ({ node, rules: dynamicRules(node), shared: targetOf(node, 'login') }),
    run: ({ rules, shared }, { id }, { version }) =>
      rules.set(shared, { count: version }, { by: id }),
    reads: { list: ({ rules }) => rules.list(), history: ({ rules }) => rules.history() },
    register: {
      // A count must be above 0.
      write: ({ node, rules }, key, value) => rules.set(targetOf(node, key), { count: value + 1 }),
      remove: ({ node, rules }, key) => rules.unset(targetOf(node, key)),
      async read({ node, rules }, key) {
        const name = targetOf(node, key)
        const found = (await rules.list()).find(({ target }) => target === name)
        const count = found?.settings[0]?.override?.value
        return count === undefined ? undefined : Number(count) - 1
      },
    },
    writes: {
      methods: {
        set: ({ node, rules }, key, count) => rules.set(targetOf(node, key), { count }),
        unset: ({ node, rules }, key) => rules.unset(targetOf(node, key)),
      },
      state: async ({ node, rules }, key) =>
        (await rules.list()).find(({ target }) => target === targetOf(node, key))?.settings[0]
          ?.override?.value,
    },
  }),
  probe({
    ...policies,
    isSimulated: true,
    excess: 'refused',
    define: ({ node, scene, version }) =>
      policy(node, 'bank', [
        timeout({ timeoutMs: 120_000 * version, ...scene.tuning }),
        retry({ attemptsMax: 2, idempotent: true }),
        circuitBreaker({ failureShareMax: 0.9, openMs: 60_000 }),
        bulkhead({ concurrency: 16, waitMs: 120_000 }),
      ]),
    run: (bank, { id }, { callback }) => bank.run(({ signal }) => callback(id, signal)),
    exempt: { 'isolation/crowded key': 'A policy has no keys, so all its calls share its slots.' },
    cases: {
      async 'deadlines/busy work'(scene) {
        const { node } = await scene.start()
        const never = () => gate().opened
        const slot = (waitMs) =>
          policy(node, `slot-${waitMs}`, [bulkhead({ concurrency: 1, waitMs })])
        const [short, long] = [slot(200), slot(hourMs)]
        for (const full of [short, long]) watch(full.run(never))
        const signal = AbortSignal.timeout(200)
        const timed = (timeoutMs) => policy(node, `timed-${timeoutMs}`, [timeout({ timeoutMs })])
        const calls = [
          short.run(never),
          long.run(never, { signal }),
          timed(200).run(never),
          // Cancellation is cooperative: only the work knows whether it had an effect.
          timed(hourMs).run(({ signal }) => setTimeout(hourMs, 0, { signal }), { signal }),
        ].map(watch)
        await eventually(
          () => calls.every((call) => call.hasFailed),
          'a call outlasted its limit',
          1_400,
        )
      },
    },
  }),
  probe({
    ...policies,
    variant: 'hedge and fallback',
    define: ({ node, version }) =>
      policy(node, 'prices', [hedge({ delayMs: version, budgetShare: 1 })]),
    run: (prices, { id }, { callback, observe }) =>
      prices.run(
        async () => {
          observe(id)
          await setTimeout(5)
          throw new Error('no price')
        },
        { fallback: () => callback(id) },
      ),
  }),
  probe({
    name: 'rate limits',
    covers: ['limiter'],
    keys: 'repeatable',
    define: ({ node, version }) =>
      limiter(node, 'login', {
        rate: tokenBucket({ count: 1, everyMs: hourMs, burst: 1_000 * version }),
        outage: 'refuse',
      }),
    isSimulated: true,
    exhaust: (logins, key) => logins.block(key, { forMs: hourMs }),
    // Unlike `take`, it outlasts a response that a busy machine has delayed.
    run: (logins, { key }) => logins.wait(key),
    waits: {
      'wait: signal': (logins, key, limit) => logins.wait(key, limit),
      'wait: waitMs': (logins, key, limit) => logins.wait(`${key}-other`, limit),
    },
    register: {
      write: (logins, key, hours) =>
        Promise.all([logins.reset(key), logins.block(key, { forMs: hours * hourMs + 1 })]),
      remove: (logins, key) => logins.reset(key),
      read: async (logins, key) =>
        Math.round((await read(logins, key, 1)).retryAfterMs / hourMs) || undefined,
    },
    writes: {
      methods: {
        // Takes of one key may be in flight together, so what remains after each is not compared.
        take: async (logins, key, cost) => counted(await logins.take(key, { cost })).allowed,
        refund: async (logins, key) => counted(await logins.refund(key)),
        reset: (logins, key) => logins.reset(key),
        block: (logins, key) => logins.block(key, { forMs: hourMs }),
      },
      state: async (logins, key) => (await read(logins, key, 0)).remaining,
    },
    simulatedCases: {
      async 'overload/protection'(scene) {
        const { node, link } = await scene.start()
        const rate = tokenBucket({ count: 100, everyMs: hourMs })
        const api = limiter(node, 'api', { rate, outage: 'allow' })
        await api.take('warm')
        link.delay(20)
        const answers = await Promise.all(names('call', 20_000).map(() => api.take('scraper')))
        const allowed = answers.filter((answer) => answer.allowed).length
        check(allowed === 100, `${allowed} calls passed a limit of 100`)
      },
      async 'cost/waiters'(scene) {
        const own = await scene.warm()
        scene.roundTrips = 0
        await Promise.all(names('call', 500).map((id) => own.run('hot', id)))
        check(scene.roundTrips <= 100, `500 waiters took ${scene.roundTrips} round trips`)
      },
    },
    cases: {
      async 'deadlines/aborted wait'(scene) {
        const { feature, link } = await scene.warm()
        const leaving = new AbortController()
        link.hold()
        const call = watch(feature.wait('key', { signal: leaving.signal }))
        await pause(20)
        leaving.abort()
        await setTimeout(0)
        check(call.error?.code === 'cancelled', 'an aborted wait stayed for the response')
      },
      async 'shutdown/block'(scene) {
        const { feature, node, link } = await scene.define()
        link.delay(10)
        const blocked = succeeds(feature.block('key', { forMs: hourMs }), 'a block before the stop')
        await Promise.all([blocked, node.stop({ drainMs: 120_000 })])
      },
      async 'shutdown/waiter'(scene) {
        const { feature, node } = await scene.warm()
        await feature.block('key', { forMs: hourMs })
        const call = watch(feature.wait('key'))
        await succeeds(node.stop({ drainMs: 120_000 }), 'stop() with a waiter')
        await eventually(() => call.error?.outcome === 'not-applied', 'the wait did not end')
      },
      async 'visibility/uncounted'(scene) {
        const { feature, link, events } = await scene.warm()
        link.hold()
        check(!(await feature.take('key')).counted, 'a silent server counted a call')
        check(
          events.some(({ name }) => name === 'ratesLost'),
          'the outage was not reported',
        )
        link.heal()
        await read(feature, 'key', 0)
        await eventually(() => events.some((event) => event.isRecovery), 'no recovery was reported')
      },
    },
  }),
]

function counted<Answer extends { counted: boolean }>(answer: Answer): Answer {
  if (answer.counted) return answer
  throw Object.assign(new Error('the engine did not answer'), { outcome: 'unknown' })
}

async function read(limits, key: string, cost: number) {
  let allowance: Allowance
  await eventually(async () => {
    allowance = await limits.take(key, { cost })
    return allowance.counted
  }, 'the engine did not answer')
  return allowance
}
