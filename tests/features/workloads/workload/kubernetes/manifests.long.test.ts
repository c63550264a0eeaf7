/**
 * What `toKubernetes()` and `holdfast policy` print, on a real control plane, with generated names. `HOLDFAST_SEEDS` sets the
 * number of cases.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { holdfast } from 'holdfast'
import { autoscaler, cpuLoad, customLoad, queueLoad, workload } from 'holdfast/compute'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import { queue } from 'holdfast/messaging'
import { prometheus } from 'holdfast/observability'
import { Registry } from 'prom-client'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import {
  engineSuiteWith,
  type KubernetesServer,
  kubernetesServer,
  prometheusServer,
} from '../../../../../src/api/testing/engines.ts'
import { renderNetworkPolicies } from '../../../../../src/tools/cli/policy/network-policies.ts'
import { createNamespace, rulesInComments, rulesOfPage, until } from './cluster.ts'
import { externalMetric } from './metrics-adapter.ts'

const numRuns = Number(process.env.HOLDFAST_SEEDS ?? 150)
const pieces = [
  ...'aZ09-_./%: #"\'\\$<=,\n\t\u007f\u0085\u00a0\u2028\ufeff\uffffé日😀',
  'on',
  'null',
  '1e3',
  '0x1f',
  '..',
  '---',
  '$(HOME)',
  '<<',
  '__proto__',
  'example.com/',
]
const odd = (lengthMax: number) =>
  fc
    .oneof(
      fc
        .array(fc.constantFrom(...pieces), { minLength: 1, maxLength: 6 })
        .map((all) => all.join('')),
      fc.string({ unit: 'grapheme', minLength: 1 }),
      fc.constant('a-'.repeat(lengthMax).slice(0, lengthMax)),
      fc.constant('a'.repeat(lengthMax)),
    )
    .filter((text) => text.length <= lengthMax && text.trim() !== '')
const between = (min: number, max: number) =>
  fc.oneof(fc.constantFrom(min, max), fc.integer({ min, max }))
const fraction = (min: number, max: number) => fc.double({ min, max, noNaN: true })
const maybe = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 })
const longestName = `${'9-'.repeat(24)}99`

const definitions = fc.record({
  name: fc.oneof(
    fc.constantFrom('on', 'null', '007', '1e3', longestName),
    fc.stringMatching(/^[a-z\d]([a-z\d-]{0,48}[a-z\d])?$/),
  ),
  options: fc.record({
    command: fc.array(odd(100), { minLength: 1, maxLength: 5 }),
    copies: between(0, 1_000),
    needs: fc.record({
      cpu: fraction(0.001, 10_000),
      memoryMb: between(0, 100_000_000),
      labels: fc.dictionary(odd(63), odd(63), { maxKeys: 4 }),
    }),
    health: maybe(
      fc.record({
        path: fc.stringMatching(/^\/([!-.0-~][!-~]{0,20})?$/),
        everyMs: between(100, 3_600_000),
        startMs: between(0, 3_600_000),
      }),
    ),
    priority: fc.oneof(fc.constant(0), between(-1_000_000, 1_000_000)),
    fence: fc.boolean(),
    drainMs: between(0, 86_400_000),
    steadyMs: maybe(between(0, 3_600_000)),
  }),
  scaling: maybe(
    fc.record({
      names: fc.tuple(odd(100), odd(100)),
      oldestMs: between(1, 86_400_000),
      share: fraction(0.01, 10),
      perCopy: fraction(0.001, 1e12),
      stabilizationMs: between(10_000, 3_600_000),
    }),
  ),
  podSecurity: fc.constantFrom('baseline', 'restricted'),
  runAsUser: maybe(between(1, 2_147_483_647)),
})

async function exported({ name, options, scaling, podSecurity, runAsUser }): Promise<string> {
  await using node = holdfast({ namespace: 'shop', observe: [] })
  const defined = workload(node, name, options)
  if (scaling) {
    const { names, oldestMs, share, perCopy, stabilizationMs } = scaling
    const target = [
      queueLoad(queue(node, names[0]), { oldestMs }),
      customLoad(names[1], { read: () => 1, perCopy }),
      cpuLoad({ share }),
    ]
    const bounds = { copiesMin: 0, copiesMax: 1_000, stabilizationMs }
    autoscaler(node, name, { workload: defined, target, ...bounds })
  }
  return defined.toKubernetes({ podSecurity, runAsUser, envSecret: name })
}

const suite = engineSuiteWith(describe)
let server: KubernetesServer

suite(['kubernetes', 'prometheus'], 'a Kubernetes control plane', () => {
  beforeAll(async () => {
    server = await kubernetesServer({ controllers: ['deployment', 'replicaset', 'statefulset'] })
    for (const level of ['baseline', 'restricted']) await createNamespace(server, level, level)
  }, 240_000)
  afterAll(() => server?.stop())

  test('refuses an unknown field, and a pod above the level of its namespace', async () => {
    const options = { command: ['run'], copies: 1 }
    const yaml = await exported({ name: 'plain', options })
    await expect(server.apply(yaml.replace('replicas', 'copies'))).rejects.toThrow('unknown field')
    const applied = server.apply(yaml, { namespace: 'restricted', dryRun: true })
    await expect(applied).rejects.toThrow('PodSecurity')
  })

  test('accepts every workload and its pod, and reads them as they were meant', async () => {
    const property = fc.property(definitions, async (definition) => {
      const { name, options, podSecurity: namespace } = definition
      const objects = await server.apply(await exported(definition), { namespace, dryRun: true })
      const { metadata, spec } = objects.find((one) => one.spec?.template)
      const pod = spec.template.spec
      expect(metadata.name).toBe(name)
      expect(pod.containers[0].command.map((word) => word.replaceAll('$$', () => '$'))).toEqual(
        options.command,
      )
      expect(Object.keys(pod.nodeSelector ?? {})).toHaveLength(
        Object.keys(options.needs.labels).length,
      )
      expect(pod.terminationGracePeriodSeconds * 1_000).toBeGreaterThanOrEqual(options.drainMs || 1)
      // A pod is validated more strictly than a template. The class of a dry run does not exist.
      await server.request('POST', `/api/v1/namespaces/${namespace}/pods?dryRun=All`, {
        metadata: { name, labels: spec.template.metadata.labels },
        spec: { ...pod, priorityClassName: undefined },
      })
      // The server does not check the selectors of metrics, but the controller parses them as it does these.
      for (const { external } of objects.at(-1).spec.metrics ?? []) {
        const labels = external?.metric.selector?.matchLabels
        if (labels === undefined) continue
        const path = '/api/v1/namespaces/default/configmaps?dryRun=All'
        await server.request('POST', path, { metadata: { name: 'labelled', labels } })
      }
    })
    await fc.assert(property, { numRuns, endOnFailure: true })
  })

  test.each([false, true])(
    'creates restricted pods for the longest name, fence: %s',
    async (fence) => {
      const namespace = `fence-${fence}`
      await createNamespace(server, namespace, 'restricted')
      const options = { command: ['run'], copies: 2, fence, priority: fence ? 7 : -7 }
      const yaml = await exported({ name: longestName, options, podSecurity: 'restricted' })
      await server.apply(yaml, { namespace })
      await until(async () => {
        const { items } = await server.request('GET', `/api/v1/namespaces/${namespace}/pods`)
        expect(items.map((pod) => pod.spec.priority)).toEqual([options.priority, options.priority])
      })
    },
  )

  test('accepts network policies for every valid label, under distinct names', async () => {
    const value = fc.oneof(
      fc.constantFrom('a_b', 'a-b', 'A-b', 'a.-b', 'a..b', 'on', '1e3', 'Z'.repeat(63)),
      fc.stringMatching(/^[A-Za-z\d]([\w.-]{0,61}[A-Za-z\d])?$/),
    )
    const cases = fc.record({
      callers: fc.dictionary(value, fc.uniqueArray(value, { maxLength: 3 }), {
        minKeys: 1,
        maxKeys: 4,
      }),
      label: fc.constantFrom('app', 'no', 'App_1', `${'a.'.repeat(126)}a/${'b'.repeat(63)}`),
      port: between(1, 65_535),
    })
    const property = fc.property(cases, async ({ callers, label, port }) => {
      const entries = Object.entries(callers)
      const allow = Object.fromEntries(entries.map(([name, call]) => [name, { call }]))
      const yaml = renderNetworkPolicies({ allow }, { label, port })
      const policies = await server.apply(yaml, { namespace: 'restricted', dryRun: true })
      const nameOf = ({ podSelector }) => podSelector.matchLabels[label]
      expect(
        policies.map(({ spec }) => [nameOf(spec), spec.ingress?.[0].from.map(nameOf) ?? []]),
      ).toEqual(entries.map(([name, from]) => [name, from.toSorted()]))
      expect(new Set(policies.map(({ metadata }) => metadata.name)).size).toBe(entries.length)
    })
    await fc.assert(property, { numRuns, endOnFailure: true })
  })

  test('every exported metric of a queue or job selects that one series in Prometheus', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-kubernetes-'))
    const registry = new Registry()
    const otherwise = sqlite(join(folder, 'shop.db'))
    const node = holdfast({ namespace: 'shop', otherwise, observe: [prometheus(registry)] })
    const scraped = createServer(async (_, response) =>
      response.setHeader('content-type', registry.contentType).end(await registry.metrics()),
    )
    onTestFinished(async () => {
      scraped.close().closeAllConnections()
      await node.stop()
      rmSync(folder, { recursive: true })
    })
    const names = new Set([
      'mail',
      'mail:outgoing',
      '<<.Series>> "😀"\\',
      ...(await fc.sample(odd(100), 12)),
    ])
    const sources = [
      ...[...names].map((name) => queue(node, name)),
      job(node, 'bill'),
      job(node, 'bill:all'),
    ]
    const keda = { prometheusUrl: 'http://127.0.0.1:9090', namespace: 'shop' }
    const queries: string[] = []
    const yamls = sources.map((source, index) => {
      const defined = workload(node, `w${index}`, { command: ['run'], copies: 1 })
      const target = [queueLoad(source, { oldestMs: 1_000 })]
      autoscaler(node, `w${index}`, { workload: defined, copiesMin: 1, copiesMax: 2, target })
      queries.push(
        parseAllDocuments(defined.toKubernetes({ keda }))[1].toJS().spec.triggers[0].metadata.query,
      )
      return defined.toKubernetes()
    })
    await node.start()
    for (const source of sources) await ('begin' in source ? source.begin({}) : source.send({}))
    await once(scraped.listen(0, '127.0.0.1'), 'listening')
    const [file, targets] = [join(folder, 'targets.json'), [`127.0.0.1:${scraped.address().port}`]]
    writeFileSync(file, JSON.stringify([{ targets, labels: { namespace: 'shop' } }]))
    await using store = await prometheusServer({ targetFiles: [file] })
    // With `count` for `max`, a query says how many series it selects.
    const rules = [...rulesOfPage(), ...yamls.flatMap(rulesInComments)]
    const counting = rules.map((rule) => ({
      ...rule,
      metricsQuery: rule.metricsQuery.replace(/^max/, 'count'),
    }))
    for (const yaml of yamls) {
      const [, { spec }] = await server.apply(yaml, { dryRun: true })
      const { name, selector } = spec.metrics[0].external.metric
      const labels = { namespace: 'shop', ...selector?.matchLabels }
      await until(async () =>
        expect(await externalMetric(store, counting, name, labels), yaml).toEqual([1]),
      )
      await until(async () =>
        expect((await externalMetric(store, rules, name, labels))[0]).toBeGreaterThan(0),
      )
    }
    for (const query of queries)
      expect(await store.query(query.replace(/^max/, 'count')), query).toMatchObject([{ value: 1 }])
  })
})
