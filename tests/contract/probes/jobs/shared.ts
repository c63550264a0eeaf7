/**
 * What the probes of jobs, workflows, schedules, queues and topics share.
 */
import { setTimeout } from 'node:timers/promises'
import { check, names, succeeds, time, watch } from '../../harness/checks.ts'
import { meter } from '../../harness/meter.ts'
import type { Scene } from '../../harness/scene.ts'
import { checkCostOfCallers } from '../../rules/cost.ts'

export async function first(items) {
  for await (const item of items) return item
}

/** Version 1 of a payload is an id, and version 2 is an object. */
export const versioned = (version) =>
  version === 1 ? {} : { version, upgrade: { 1: (id) => ({ id }) } }
export const payloadOf = (version, id, padding?) => (version === 1 ? id : { id, padding })
export const idOf = (version, payload) => (version === 1 ? payload : payload.id)

/** A case that makes calls without awaiting them, while requests overtake each other, and then checks what is stored. */
export const inOrder = (calls, holds) => async (scene: Scene) => {
  const network = await meter(scene)
  const { feature } = await scene.warm({ url: network.url })
  network.reorders = true
  for (const [round, key] of names('ordered', 4).entries()) {
    const pending = []
    for (const call of calls) {
      pending.push(call(feature, key))
      watch(pending.at(-1))
      if (round > 0) await setTimeout(2)
    }
    const results = await succeeds(Promise.all(pending), 'an overlapping call')
    check(await holds(feature, key, results), `a call overtook another: ${JSON.stringify(results)}`)
  }
}

/** A case that stops the node during a call of several requests. */
export const finishesAtStop = (call) => async (scene: Scene) => {
  const { node, link, feature } = await scene.warm()
  link.delay(100)
  const calling = succeeds(call(feature), 'a call that began before stop()')
  await Promise.all([calling, succeeds(node.stop({ drainMs: 120_000 }), 'stop()')])
}

const bulk = (method) => (feature, _, limit) => feature[method](limit)

export const jobWaits = {
  'run: signal': (feature, _, limit) => feature.run('waited', limit),
  'wait: signal': (feature, key, limit) => feature.wait(key, limit),
  'watch: signal': (feature, key, limit) => first(feature.watch(key, limit)),
  'list: signal': (feature, _, limit) => first(feature.list(limit)),
  'list by creation: signal': (feature, _, limit) =>
    first(feature.list({ orderBy: 'created', ...limit })),
  'count: signal': (feature, _, limit) => feature.count(limit),
  'cancelAll: signal': bulk('cancelAll'),
  'retryAll: signal': bulk('retryAll'),
  'discardAll: signal': bulk('discardAll'),
}

export const jobReads = {
  find: (feature, key) => feature.find(key),
  list: (feature) => first(feature.list()),
  count: (feature) => feature.count(),
  stats: (feature) => feature.stats(),
  history: (feature) => feature.history(),
  workers: (feature) => feature.workers(),
}

export const pauseThenResume = inOrder(
  [(feature) => feature.pause(), (feature) => feature.resume()],
  async (feature) => !(await feature.stats()).isPaused,
)

/** The keys that a probe with `hasTenants` must keep apart. All others belong to the first. */
export const tenants = ['warm', 'good', ...names('bad', 3)]
export const tenantOf = (key: string) => (tenants.includes(key) ? key : tenants[0])

/** Defines a feature for each tenant. @returns a function that finds the one of a key. */
export function perTenant(define: (tenant: string) => unknown) {
  const defined = new Map(tenants.map((tenant) => [tenant, define(tenant)]))
  return (key: string) => defined.get(tenantOf(key))
}

/** Cases for callers that wait for a second of stored work: each for its own, or all for the same. */
export function costOfWaiting(run: (feature, id: string) => Promise<unknown>) {
  const measure = (isShared: boolean) => async (scene) => {
    const { feature } = await scene.warm()
    scene.behave = () => time.sleep(1_000)
    await checkCostOfCallers(scene, (callers) =>
      Promise.all(
        names(`of-${callers}`, callers).map((id) => run(feature, isShared ? `of-${callers}` : id)),
      ),
    )
  }
  return { 'cost/waiters': measure(false), 'cost/waiters of one id': measure(true) }
}
