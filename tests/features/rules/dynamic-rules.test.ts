import { describe, expect, it } from 'vitest'
import { fixedWindow, limiter, rateLimitHeaders, tokenBucket } from '../../../src/api/resilience.ts'
import { dynamicRules } from '../../../src/index.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { withRules } from './fixture.ts'

const hourMs = 3_600_000
const login = (node, rate = tokenBucket({ count: 100, everyMs: hourMs }), name = 'login') =>
  limiter(node, name, { rate, outage: 'allow' })

describe('dynamic rules', () => {
  it(
    'reach another process within two seconds, even without notifications',
    withRules(async ({ join, pass }) => {
      const [app, admin] = [join(), join()]
      const limit = login(app.node)
      await app.node.start()
      app.store = 'without notifications'
      for (const count of [50, 40, 30, 20]) {
        await admin.rules.set('limiter/login', { count })
        await pass(2_000)
        expect(limit.rate.rule).toMatchObject({ count, burst: count })
      }
      expect(await admin.rules.unset('limiter/login')).toBe(true)
      expect(await admin.rules.unset('limiter/login')).toBe(false)
      await pass(2_000)
      expect(limit.rate.rule.count).toBe(100)
      expect(app.events('ruleApplied')).toHaveLength(4)
      expect(app.events('ruleRemoved')).toEqual([{ target: 'limiter/login' }])
    }),
  )

  it(
    'are in effect before any other part starts, and for a later definition at once',
    withRules(async ({ join }) => {
      const [first, second] = [join(), join()]
      for (const name of ['login', '登录/手机']) {
        login(first.node, undefined, name)
        await first.rules.set(`limiter/${name}`, { count: 5 })
      }
      const limit = login(second.node)
      let countAtStart = 0
      second.node.part('server', 'web', {}, () => ({
        signal: new AbortController().signal,
        start: async () => {
          countAtStart = limit.rate.rule.count
        },
        stop: async () => {},
        [Symbol.asyncDispose]: async () => {},
      }))
      await second.node.start()
      expect(countAtStart).toBe(5)
      expect(login(second.node, undefined, '登录/手机').rate.rule.count).toBe(5)
    }),
  )

  it(
    'apply to what was defined before the node opted in, and to no other node',
    withNode(async ({ node, another }) => {
      const other = another()
      const [own, foreign] = [login(node), login(other)]
      await Promise.all([node.start(), other.start()])
      await dynamicRules(node).set('limiter/login', { count: 5 })
      expect([own.rate.rule.count, foreign.rate.rule.count]).toEqual([5, 100])
      await other.stop()
    }),
  )

  it.for(['failing', 'silent'] as const)('stay while the store is %s, and expire', (store) =>
    withRules(async ({ join, pass }) => {
      const app = join()
      const limit = login(app.node)
      await app.node.start()
      await app.rules.set('limiter/login', { burst: 7 })
      await app.rules.set('limiter/login', { count: 50 }, { forMs: 100_000 })
      app.store = store
      await pass(99_000)
      expect(limit.rate.rule).toMatchObject({ count: 50, burst: 7 })
      expect(app.events('configurationUnread')).not.toEqual([])
      await pass(1_100)
      expect(limit.rate.rule).toMatchObject({ count: 100, burst: 7 })
    })(),
  )

  it(
    'fail the start without their store, and apply when that returns',
    withRules(async ({ join, pass }) => {
      const [first, late, stuck] = [join(), join(), join()]
      login(first.node)
      await first.rules.set('limiter/login', { count: 5 })
      const limit = login(late.node)
      late.store = 'failing'
      stuck.store = 'silent'
      await expect(late.node.start()).rejects.toThrow('connection refused')
      await expect(stuck.node.start()).rejects.toMatchObject({ outcome: 'not-applied' })
      late.store = 'working'
      await pass(2_000)
      expect(limit.rate.rule.count).toBe(5)
      expect((await first.rules.list())[0]?.processes).toHaveLength(2)
      await late.node.start()
    }),
  )

  it(
    'warn if the node is never started',
    withRules(async ({ join, pass }) => {
      const { events } = join()
      await pass(11_000)
      expect(events('nodeNotStarted')).toEqual([{ waiting: ['the dynamic rules'] }])
    }),
  )

  it(
    'refuse what the code would refuse, and name what is known',
    withRules(async ({ join }) => {
      const [app, { rules }] = [join(), join()]
      await expect(rules.set('limiter/login', { count: 1 })).rejects.toThrow('dynamicRules(node)')
      login(app.node)
      await app.node.start()
      const refusals = [
        ['limiter/logon', { count: 1 }, 'did you mean "limiter/login"?'],
        ['login', { count: 1 }, 'expected policy/NAME, limiter/NAME'],
        ['policy/prices', { count: 1 }, 'expected one of: limiter/login'],
        ['limiter/login', { cuont: 1 }, 'did you mean "count"?'],
        ['limiter/login', { circuit: 'open' }, 'expected one of: count, everyMs, burst'],
        ['limiter/login', JSON.parse('{"__proto__":1}'), 'has no option "__proto__"'],
        ['limiter/login', { burst: 5, count: 0 }, 'count is 0; expected a whole number from 1'],
        ['limiter/login', { count: '5' }, 'count is "5"; expected a number'],
        ['limiter/login', { count: Number.NaN }, 'count is NaN'],
        ['limiter/login', {}, 'number of values'],
      ] as const
      for (const [target, values, message] of refusals) {
        await expect(rules.set(target, values)).rejects.toMatchObject({
          code: 'invalid-argument',
          outcome: 'invalid',
          message: expect.stringContaining(message),
        })
      }
      await expect(rules.unset('limiter/logon')).rejects.toThrow('did you mean')
      await expect(rules.unset('limiter/login', { names: ['cuont'] })).rejects.toThrow('"count"')
      expect(await rules.history()).toEqual([])
    }),
  )

  it(
    'report what another version cannot apply, which stops nothing else',
    withRules(async ({ join, pass }) => {
      const [old, next] = [join(), join()]
      const window = login(old.node, fixedWindow({ count: 80, everyMs: hourMs }))
      const bucket = login(next.node)
      await Promise.all([old.node.start(), next.node.start()])
      await old.rules.set('limiter/login', { burst: 3, count: 9 }, { by: 'Li' })
      await pass(2_000)
      expect(bucket.rate.rule).toMatchObject({ count: 9, burst: 3 })
      expect(window.rate.rule).toEqual({ algorithm: 'fixed-window', count: 9, everyMs: hourMs })
      await old.rules.set('limiter/login', { count: 8 }, { by: 'Ana' })
      expect(old.events('ruleNotApplied')).toMatchObject([{ name: 'burst' }])
      const [listed] = await old.rules.list()
      expect(listed?.settings).toMatchObject([
        { name: 'count', codeValues: [80, 100], override: { value: 8, by: 'Ana' } },
        { name: 'everyMs', codeValues: [hourMs] },
        { name: 'burst', codeValues: [100], override: { value: 3, by: 'Li' } },
      ])
      expect(listed?.processes.flatMap(({ errors }) => errors)).toEqual([
        expect.stringContaining('has no option "burst"'),
      ])
    }),
  )

  it(
    'list a process while it runs, and an override until it is unset',
    withRules(async ({ join, pass }) => {
      const [app, { rules }] = [join(), join()]
      login(app.node)
      await app.node.start()
      await pass(100_000)
      await rules.set('limiter/login', { count: 5, burst: 2 })
      app.store = 'failing'
      await pass(31_000)
      expect(await rules.list()).toMatchObject([{ target: 'limiter/login', processes: [] }])
      app.store = 'working'
      await pass(2_000)
      expect((await rules.list())[0]?.processes).toHaveLength(1)
      await app.node.stop()
      await rules.unset('limiter/login', { names: ['burst'] })
      expect(await rules.list()).toMatchObject([{ settings: [{ name: 'count' }], processes: [] }])
      await rules.unset('limiter/login')
      expect(await rules.list()).toEqual([])
    }),
  )

  it(
    'end when the store loses them, and can be set again at once',
    withRules(async ({ join, pass }) => {
      const [app, admin] = [join(), join()]
      const limit = login(app.node)
      await app.node.start()
      await admin.rules.set('limiter/login', { count: 5 })
      await pass(2_000)
      const records = await admin.node.port('records')
      for (const space of ['configuration', 'rule-reports']) {
        for (const { key, version } of await records.list(space, { limit: 10 }))
          await records.put({ space, key, expected: version, expiresInMs: 0 })
      }
      await pass(2_200)
      expect([limit.rate.rule.count, app.events('rulesLost').length]).toEqual([100, 1])
      expect(await admin.rules.unset('limiter/login')).toBe(false)
      await admin.rules.set('limiter/login', { count: 7 })
      await pass(2_000)
      expect(limit.rate.rule.count).toBe(7)
    }),
  )

  it(
    'follow a store that has failed over to an older copy',
    withRules(async ({ join, pass }) => {
      const { node, rules, events } = join()
      const limit = login(node)
      const { port } = node
      let replica: object | undefined
      node.port = async (name) => {
        const store = await port(name)
        const get = async (space, key) =>
          (space === 'configuration' && replica) || store.get(space, key)
        return name === 'records' ? { ...store, get } : store
      }
      await node.start()
      await rules.set('limiter/login', { count: 50 })
      const older = await (await port('records')).get('configuration', 'holdfast/rules')
      await rules.set('limiter/login', { count: 5 })
      replica = older
      await pass(2_000)
      expect([limit.rate.rule.count, events('rulesLost').length]).toEqual([50, 1])
    }),
  )

  it(
    'apply in the order of the calls, and keep the last 50 changes',
    withRules(async ({ join }) => {
      const { node, rules } = join()
      const limit = login(node)
      const counts = Array.from({ length: 52 }, (_, index) => index + 1)
      await Promise.all(counts.map((count) => rules.set('limiter/login', { count })))
      expect(limit.rate.rule.count).toBe(52)
      const history = await rules.history()
      expect(history.map(({ values }) => values.count)).toEqual(counts.slice(2).reverse())
    }),
  )
})

describe('a limiter under a rule', () => {
  it(
    'keeps the count of a key, and tells clients the new limit',
    withRules(async ({ join }) => {
      const { node, rules } = join()
      const limit = login(node, fixedWindow({ count: 100, everyMs: 700 * hourMs }))
      await limit.take('ana', { cost: 8 })
      await rules.set('limiter/login', { count: 10 })
      const allowance = await limit.take('ana')
      expect(allowance).toMatchObject({ allowed: true, remaining: 1 })
      expect(rateLimitHeaders(limit, allowance)['RateLimit-Policy']).toContain('q=10;')
    }),
  )

  it(
    'takes the whole capacity for a cost that only the code allows',
    withRules(async ({ join }) => {
      const { node, rules } = join()
      const limit = login(node)
      await rules.set('limiter/login', { count: 10 })
      expect(await limit.take('ana', { cost: 60 })).toMatchObject({ allowed: true, remaining: 0 })
      expect(await limit.take('ana', { cost: 60 })).toMatchObject({ allowed: false })
      await expect(limit.take('ana', { cost: 101 })).rejects.toThrow('from 0 to 100')
    }),
  )

  it(
    'lets a waiter through when the limit is raised',
    withRules(async ({ join, pass }) => {
      const { node, rules } = join()
      const limit = login(node, fixedWindow({ count: 1, everyMs: 700 * hourMs }))
      await limit.take('ana')
      let hasPassed = false
      void limit.wait('ana').then(() => {
        hasPassed = true
      })
      await pass(1_000)
      expect(hasPassed).toBe(false)
      await rules.set('limiter/login', { count: 2 })
      await pass(1_000)
      expect(hasPassed).toBe(true)
    }),
  )
})
