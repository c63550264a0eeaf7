import { expect, it, onTestFinished } from 'vitest'
import { parseAllDocuments } from 'yaml'
import {
  autoscaler,
  cpuLoad,
  customLoad,
  queueLoad,
  type WorkloadOptions,
  workload,
} from '../../../../../src/api/compute.ts'
import { holdfast } from '../../../../../src/index.ts'

function defined(options: Partial<WorkloadOptions> = {}) {
  const node = holdfast({ namespace: 'shop', observe: [] })
  onTestFinished(() => node.stop())
  return { node, web: workload(node, 'my-web', { command: ['run'], copies: 1, ...options }) }
}
const objectsOf = (yaml: string) =>
  parseAllDocuments(yaml, { version: '1.1' }).map((one) => one.toJS())
const specOf = (options: Partial<WorkloadOptions>) =>
  objectsOf(defined(options).web.toKubernetes())[0].spec

it('HL-3: the grace period is never 0, which would free the name of a running pod', () => {
  expect(specOf({ fence: true, drainMs: 0 }).template.spec.terminationGracePeriodSeconds).toBe(1)
})

it('the progress deadline outlasts the start and minReadySeconds', () => {
  const health = { path: '/', everyMs: 1_000, startMs: 900_000 }
  expect(specOf({ health, steadyMs: 600_000 }).progressDeadlineSeconds).toBe(2_100)
  expect(specOf({ steadyMs: 10_000 }).progressDeadlineSeconds).toBeUndefined()
})

it('invalid labels get stable, distinct substitutes, which a comment names', () => {
  const labels = { 'example.com/Zone': 'A_1', gpu: 'Tesla T4', other: 'Tesla:T4', 'a/b/c': '日本' }
  const yaml = defined({ needs: { labels } }).web.toKubernetes()
  const { nodeSelector } = objectsOf(yaml)[0].spec.template.spec
  expect(nodeSelector).toMatchInlineSnapshot(`
    {
      "a-b-c-a8bbbd56": "6f79bcca",
      "example.com/Zone": "A_1",
      "gpu": "tesla-t4-cd9bfe96",
      "other": "tesla-t4-ddced22b",
    }
  `)
  expect(yaml).toContain(
    `# "gpu=Tesla T4" is not a valid label. Label the nodes gpu=${nodeSelector.gpu}\n`,
  )
})

it('characters that YAML refuses or folds are escaped', () => {
  const yaml = defined({ command: ['run', '\u007f\u0085\u2028\ufeff\ud800'] }).web.toKubernetes()
  expect(yaml).toContain('- "\\u007f\\u0085\\u2028\\ufeff\ufffd"\n')
})

it('loads that no selector or path can name get external metrics of their own', () => {
  const { node, web } = defined()
  const stats = async () => ({ waiting: 0, inFlight: 0, oldestMs: 0 })
  const target = [
    queueLoad({ name: 'mail:outgoing', stats }, { oldestMs: 1 }),
    queueLoad({ stats }, { oldestMs: 1 }),
    customLoad('requests/s', { read: () => 1, perCopy: 1 }),
  ]
  autoscaler(node, 'web', { workload: web, copiesMin: 1, copiesMax: 2, target })
  const yaml = web.toKubernetes()
  const metrics = objectsOf(yaml)[1].spec.metrics.map((one) => one.external.metric)
  expect(metrics).toMatchInlineSnapshot(`
    [
      {
        "name": "holdfast_queue_oldest_seconds_7370ddcc",
      },
      {
        "name": "my_web_oldest_seconds",
      },
      {
        "name": "requests_s_a35d9cb6",
      },
    ]
  `)
  for (const { name } of metrics) expect(yaml).toMatch(new RegExp(`^#.*${name}`, 'm'))
})

it("the image's user is kept unless the options say otherwise", () => {
  const { web } = defined()
  const contextOf = (options: object) =>
    objectsOf(web.toKubernetes(options))[0].spec.template.spec.securityContext
  expect(contextOf({})).toBeUndefined()
  expect(contextOf({ runAsUser: 7 })).toEqual({ runAsUser: 7 })
  expect(contextOf({ podSecurity: 'restricted' })).toMatchObject({
    runAsUser: 1_000,
    runAsNonRoot: true,
  })
})

it('refuses an image and a path with which no pod would become ready', () => {
  expect(() => defined().web.toKubernetes({ image: 'shop:1\n' })).toThrow('white space')
  const { web } = defined({ health: { path: '//health', everyMs: 1_000 } })
  expect(() => web.toKubernetes()).toThrow('health.path')
})

it('envSecret gives the container the keys of a Secret as variables', () => {
  const { web } = defined()
  const containerOf = (yaml: string) => objectsOf(yaml)[0].spec.template.spec.containers[0]
  expect(containerOf(web.toKubernetes()).envFrom).toBeUndefined()
  expect(containerOf(web.toKubernetes({ envSecret: 'shop.env' })).envFrom).toEqual([
    { secretRef: { name: 'shop.env' } },
  ])
  for (const envSecret of ['Shop', 'a..b', 'a-', 'postgres://app:hidden@db']) {
    expect(() => web.toKubernetes({ envSecret })).toThrow(
      /^envSecret(?!.*hidden).*name of a Secret/,
    )
  }
})

it('a Service reaches the port of pods that listen, and they outlast their removal from it', () => {
  const [{ spec }, service] = objectsOf(defined().web.toKubernetes({ service: true }))
  expect(service).toMatchObject({
    kind: 'Service',
    metadata: { name: 'my-web' },
    spec: { selector: spec.template.metadata.labels, ports: [{ port: 80, targetPort: 'http' }] },
  })
  expect(spec.template.spec).toMatchObject({
    terminationGracePeriodSeconds: 15,
    containers: [
      {
        env: expect.arrayContaining([{ name: 'PORT', value: '8080' }]),
        ports: [{ name: 'http', containerPort: 8080 }],
        readinessProbe: { tcpSocket: { port: 8080 } },
        lifecycle: { preStop: { sleep: { seconds: 5 } } },
      },
    ],
  })
  const checked = defined({ health: { path: '/', everyMs: 1_000 } }).web.toKubernetes({
    service: true,
  })
  expect(checked.match(/readinessProbe:\s+(\w+)/)?.[1]).toBe('httpGet')
})

const keda = { prometheusUrl: 'http://prometheus:9090/', namespace: 'prod' }

it('KEDA gets a trigger for each load, keeps a pod, and does not take a missing metric for 0', () => {
  const { node, web } = defined({ needs: { cpu: 1 } })
  const stats = async () => ({ waiting: 0, inFlight: 0, oldestMs: 0 })
  const target = [
    queueLoad({ name: '邮件"', stats }, { oldestMs: 1_500 }),
    customLoad('requests/s', { read: () => 1, perCopy: 20 }),
    cpuLoad({ share: 0.7 }),
  ]
  autoscaler(node, 'web', { workload: web, copiesMin: 0, copiesMax: 9, target })
  const [deployment, scaled, ...others] = objectsOf(web.toKubernetes({ keda }))
  const trigger = (metricType: string, query: string, threshold: string) => ({
    type: 'prometheus',
    metricType,
    metadata: {
      serverAddress: 'http://prometheus:9090',
      query,
      threshold,
      ignoreNullValues: 'false',
    },
  })
  expect([deployment.spec.replicas, scaled.kind, others]).toEqual([undefined, 'ScaledObject', []])
  expect(scaled.spec).toMatchObject({
    minReplicaCount: 1,
    maxReplicaCount: 9,
    advanced: { horizontalPodAutoscalerConfig: { name: 'my-web' } },
    triggers: [
      trigger(
        'Value',
        'max(holdfast_queue_oldest_seconds{namespace="prod",queue="\\u90ae\\u4ef6\\u0022"})',
        '1.5',
      ),
      trigger('AverageValue', 'max(load_requests_s_a35d9cb6{namespace="prod"})', '20'),
      { type: 'cpu', metricType: 'Utilization', metadata: { value: '70' } },
    ],
  })
})

it('refuses KEDA without an autoscaler or a namespace, and does not show a password', () => {
  const exporting = (changes: object) => () =>
    defined().web.toKubernetes({ keda: { ...keda, ...changes } })
  expect(exporting({})).toThrow('has no autoscaler')
  expect(exporting({ namespace: 'a"}' })).toThrow('keda.namespace')
  expect(exporting({ prometheusUrl: 'http://app:hidden@host' })).toThrow(
    /^keda.prometheusUrl(?!.*hidden)/,
  )
})
