/**
 * The table of workloads, agents, autoscalers and supervisors, for `public-api.ts`.
 */
import * as compute from '../../src/api/compute.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { only, optional, options, text } from './places.ts'
import { type Made, name, named, row, work } from './public-api.ts'

export function ofWorkloads(started: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  // Its parts are made, and never started.
  const node: HoldfastNode = { ...started, part: (_kind, _name, _options, make) => make() }
  const web = compute.workload(node, 'web', { command: ['web'], copies: 1, needs: { cpu: 1 } })
  const number = optional(only(1_000))
  const texts = { good: { a: 'b' }, legal: ['undefined', 'an object'] }
  const resources = options({ cpu: number, memoryMb: number, labels: texts })
  const calls = {
    workload: row(compute.workload, () => [
      only(node),
      named((fresh) => fresh),
      options({
        command: only(['web']),
        copies: only(1),
        needs: resources,
        drainMs: number,
        health: optional(options({ path: only('/'), everyMs: only(100), startMs: number })),
        priority: optional({ good: 1, legal: ['-1'] }),
        fence: optional(only(true)),
      }),
    ]),
    'workload().scale': row(web.scale, () => [only(1)]),
    'workload().status': row(web.status, () => []),
    'workload().restart': row(web.restart, () => []),
    'workload().resume': row(web.resume, () => []),
    'workload().remove': row(web.remove, () => []),
    'workload().toKubernetes': row(web.toKubernetes, () => [
      options({
        image: optional(text('shop:1')),
        podSecurity: optional(only('restricted')),
        runAsUser: optional(only(1_000)),
        envSecret: optional(only('shop')),
        service: optional(only(true)),
      }),
    ]),
    agent: row(compute.agent, () => [
      only(node),
      name(),
      options({ allow: only([['web']]), offers: resources, environment: texts, ttlMs: number }),
    ]),
    queueLoad: row(compute.queueLoad, () => [
      only({ stats: work }),
      options({ oldestMs: only(1) }),
    ]),
    cpuLoad: row(compute.cpuLoad, () => [options({ share: only(0.5) })]),
    customLoad: row(compute.customLoad, () => [
      text(),
      options({ read: only(work), perCopy: only(1) }),
    ]),
    autoscaler: row(compute.autoscaler, () => [
      only(node),
      name(),
      options({
        workload: only(web),
        copiesMin: only(1),
        copiesMax: only(2),
        everyMs: number,
        target: only([compute.cpuLoad({ share: 0.5 })]),
        stabilizationMs: optional(only(60_000)),
      }),
    ]),
    supervisor: row(compute.supervisor, () => [
      only(node),
      name(),
      options({
        workloads: only([web]),
        restartsMax: only(1),
        everyMs: only(1_000),
        sickShareMax: optional(only(0.3)),
      }),
    ]),
  }
  return { calls, objects: { 'workload()': web } }
}
