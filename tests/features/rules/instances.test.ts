import { describe, expect, it } from 'vitest'
import * as services from '../../../src/api/services.ts'
import { withRules } from './fixture.ts'

const { client, procedure, registration, serve, service, smoothWeighted, upstream } = services
const algorithms = [
  services.powerOfTwo(),
  services.roundRobin(),
  services.smoothWeighted(),
  services.weightedRandom(),
  services.leastConnections(),
  services.leastActive(),
  services.leastResponseTime(),
  services.leastLoad(),
  services.consistentHash(),
  services.ipHash(),
]
const balancers = algorithms.map(({ balancer }) => balancer)
const endpoints = ['a:80', 'b:80', 'c:80']

/** The first letters of the addresses that 30 calls reach. */
async function reached(stock): Promise<string[]> {
  const keys = Array.from({ length: 30 }, (_, index) => `10.0.0.${index}`)
  return Promise.all(keys.map((key) => stock.run(({ address }) => address[0], { key })))
}
const distinct = async (stock) => [...new Set(await reached(stock))].sort().join('')

describe('instances and upstreams under a rule', () => {
  it(
    'every balancer leaves out a drained instance, and takes it back',
    withRules(async ({ join }) => {
      const { node, rules } = join()
      const all = algorithms.map((balancer) =>
        upstream(node, balancer.balancer, { endpoints, balancer }),
      )
      const reachedByAll = () => Promise.all(all.map(distinct))
      await reachedByAll()
      for (const name of balancers) await rules.set(`instance/${name}/b:80`, { weight: 0 })
      expect(await reachedByAll()).toEqual(balancers.map(() => 'ac'))
      for (const name of balancers) await rules.unset(`instance/${name}/b:80`)
      expect(await reachedByAll()).toEqual(balancers.map(() => expect.stringContaining('b')))
    }),
  )

  it(
    'a weight sets the share, and a subset replaces its drained member',
    withRules(async ({ join }) => {
      const { node, rules } = join()
      const stock = upstream(node, 'stock', { endpoints, balancer: smoothWeighted() })
      await rules.set('instance/stock/a:80', { weight: 8 })
      expect((await reached(stock)).filter((letter) => letter === 'a')).toHaveLength(24)
      await expect(rules.set('instance/stock/a:80', { weight: 1_001 })).rejects.toThrow('0 to 1000')
      const few = upstream(node, 'few', { endpoints, endpointsMax: 1 })
      const member = await distinct(few)
      await rules.set(`instance/few/${member}:80`, { weight: 0 })
      expect(await distinct(few)).toMatch(new RegExp(`^[^${member}]$`))
      await expect(rules.set('instance/few/d:80', { weight: 0 })).rejects.toThrow(
        'one of: instance/few/a:80, instance/few/b:80, instance/few/c:80. An instance is a target in the namespaces of its callers',
      )
    }),
  )

  it(
    'the last instance keeps its calls until another is listed',
    withRules(async ({ join, pass }) => {
      const [{ node, rules, events }, first, second] = [join(), join(), join()]
      registration(first.node, 'stock', { address: 'a:80' })
      const stock = upstream(node, 'alias', { endpoints: services.discovery(node, 'stock') })
      await Promise.all([first.node.start(), node.start()])
      await pass(2_000)
      await first.rules.set('instance/stock/a:80', { weight: 0 })
      await pass(2_000)
      expect(await distinct(stock)).toBe('a')
      expect(events('drainIgnored')).toEqual([{ service: 'stock' }])
      expect((await first.rules.list())[0]?.processes).toMatchObject([
        { errors: [expect.stringContaining('the drain is ignored')] },
      ])
      registration(second.node, 'stock', { address: 'b:80' })
      await second.node.start()
      await pass(2_000)
      expect(await distinct(stock)).toBe('b')
      expect(await rules.list()).toHaveLength(3)
      expect(JSON.stringify(await rules.list())).not.toContain('ignored')
    }),
  )

  it(
    'an RPC client finishes its calls to a drained instance, and sends it no more',
    withRules(async ({ join, pass }) => {
      const inventory = service('inventory', { procedures: { who: procedure<number, number>() } })
      const { node, rules } = join()
      for (const [index, server] of [join(), join()].entries()) {
        serve(server.node, inventory, { who: (delayMs) => pass(delayMs).then(() => index) })
        await server.node.start()
      }
      const stock = client(node, inventory, { balancer: services.roundRobin() })
      const callAll = async (delayMs) =>
        new Set(await Promise.all([1, 2, 3, 4].map(() => stock.who(delayMs))))
      const running = callAll(5_000)
      await pass(1_000)
      const [{ target }] = await rules.list()
      await rules.set(target, { weight: 0 })
      expect((await callAll(1)).size).toBe(1)
      expect((await running).size).toBe(2)
    }),
  )

  it(
    'an upstream takes a new timeout and number of attempts',
    withRules(async ({ join, pass }) => {
      const { node, rules } = join()
      const stock = upstream(node, 'stock', { endpoints })
      await reached(stock)
      await rules.set('upstream/stock', { timeoutMs: 500, attemptsMax: 1 })
      await expect(stock.run(() => pass(600))).rejects.toMatchObject({ code: 'deadline-exceeded' })
      let attempts = 0
      const fail = () => {
        attempts += 1
        throw Object.assign(new Error('HTTP 503'), { response: { status: 503 } })
      }
      await expect(stock.run(fail, { idempotent: true })).rejects.toThrow('503')
      expect(attempts).toBe(1)
      await expect(rules.set('upstream/stock', { attemptsMax: 21 })).rejects.toThrow('1 to 20')
    }),
  )
})
