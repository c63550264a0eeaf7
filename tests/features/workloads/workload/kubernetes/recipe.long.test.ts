/**
 * The recipe of `docs/operations/kubernetes.md`. Its manifests go to a real control plane, and its program runs on Postgres.
 * There is no kubelet, so the test starts, probes and signals the program as the stored pod specifies. The tests build on
 * each other.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ScaledObject } from '@kubernetes-models/keda/keda.sh/v1alpha1/ScaledObject'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { queue } from 'holdfast/messaging'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import {
  type EngineServer,
  engineSuiteWith,
  type KubernetesServer,
  kubernetesServer,
  type PrometheusServer,
  postgresServer,
  prometheusServer,
} from '../../../../../src/api/testing/engines.ts'
import { freePort } from '../../../../../src/testing/engines/ports.ts'
import { root } from '../../../../docs/samples.ts'
import { blockOfPage, createNamespace, rulesOfPage, until } from './cluster.ts'
import { externalMetric, serveExternalMetrics } from './metrics-adapter.ts'

const namespace = 'shop'
const deployment = `/apis/apps/v1/namespaces/${namespace}/deployments/mailer`
const pods = `/api/v1/namespaces/${namespace}/pods`
/** On loopback, but not reached by a program that listens on 127.0.0.1. */
const podAddress = '127.0.0.2'
const controllers = ['deployment', 'replicaset', 'disruption', 'horizontalpodautoscaling']

/** A mail takes until the file `release` exists. One that is `stuck` never ends, and ignores its signal. */
const mailModule = `
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
export async function sendMail({ id, stuck }) {
  console.log('began', id)
  while (stuck || !existsSync('release')) await sleep(100)
  console.log('sent', id)
}`

function project(): string {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-kubernetes-'))
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/holdfast'))
  for (const name of ['express', 'prom-client', 'pg']) {
    symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  }
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  writeFileSync(join(folder, 'main.js'), blockOfPage('// main.js'))
  writeFileSync(join(folder, 'mail.js'), mailModule)
  return folder
}

async function runPod({ containers: [container] }, folder: string, databaseUrl: string) {
  const port = await freePort()
  const given = Object.fromEntries(
    container.env.map(({ name, value }) => [name, value ?? databaseUrl]),
  )
  const [program, ...words] = container.command
  expect(program).toBe('node')
  const child = spawn(process.execPath, words, { cwd: folder, env: { ...given, PORT: port } })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
  return {
    child,
    address: `${podAddress}:${port}`,
    closed: once(child, 'close'),
    printed: (word: string) =>
      [...output.matchAll(new RegExp(`^${word} (.*)`, 'gm'))].map(([, id]) => id).sort(),
    probe(name: string): Promise<number | undefined> {
      const { httpGet, timeoutSeconds } = container[name]
      const declared = container.ports.find((one) => one.name === httpGet.port)
      expect(declared.containerPort).toBe(Number(given.PORT))
      const headers = { 'user-agent': 'kube-probe/1.34', accept: '*/*', connection: 'close' }
      const signal = AbortSignal.timeout(timeoutSeconds * 1_000)
      return new Promise((resolve, reject) => {
        get({ host: podAddress, port, path: httpGet.path, headers, signal }, (response) =>
          resolve(response.resume().statusCode),
        ).on('error', (cause) => reject(new Error(`${name} failed; output: ${output}`, { cause })))
      })
    },
  }
}

const suite = engineSuiteWith(describe, { controlled: true })

suite(['kubernetes', 'postgres', 'prometheus'], 'the recipe for Kubernetes', () => {
  const running: Awaited<ReturnType<typeof runPod>>[] = []
  const cleanUps: (() => unknown)[] = []
  let kubernetes: KubernetesServer
  let database: EngineServer
  let prometheus: PrometheusServer
  let folder: string
  let mail: ReturnType<typeof queue>
  let podSpec: Parameters<typeof runPod>[0] & { terminationGracePeriodSeconds: number }

  const scaledObject = () => parse(blockOfPage('kind: ScaledObject'))
  const depthForKeda = async () =>
    (await prometheus.query(scaledObject().spec.triggers[0].metadata.query)).map((one) => one.value)
  const replicas = async () => (await kubernetes.request('GET', deployment)).spec.replicas

  async function startPod() {
    const pod = await runPod(podSpec, folder, database.url)
    running.push(pod)
    await until(async () => expect(await pod.probe('startupProbe')).toBe(200))
    return pod
  }

  beforeAll(async () => {
    folder = project()
    cleanUps.push(() => rmSync(folder, { recursive: true }))
    kubernetes = await kubernetesServer({ controllers })
    cleanUps.push(() => kubernetes.stop())
    database = await postgresServer()
    cleanUps.push(() => database.stop())
    const node = holdfast({ namespace, otherwise: postgres(database.url), observe: [] })
    cleanUps.push(() => node.stop())
    mail = queue(node, 'mail')
  }, 240_000)

  afterAll(async () => {
    for (const { child } of running) child.kill('SIGKILL')
    for (const cleanUp of cleanUps.reverse()) await cleanUp()
  })

  test('the manifests are accepted, and pods are admitted to a restricted namespace', async () => {
    await createNamespace(kubernetes, namespace, 'restricted')
    for (const kind of ['Deployment', 'PodDisruptionBudget', 'HorizontalPodAutoscaler']) {
      await kubernetes.apply(blockOfPage(`\nkind: ${kind}`), { namespace })
    }
    await until(async () => expect((await kubernetes.request('GET', pods)).items).toHaveLength(2))
    podSpec = (await kubernetes.request('GET', pods)).items[0].spec
  })

  test('the budget allows one eviction at a time', async () => {
    const names = (await kubernetes.request('GET', pods)).items.map((pod) => pod.metadata.name)
    const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
    for (const name of names)
      await kubernetes.request('PATCH', `${pods}/${name}/status`, { status })
    const evict = (name: string) =>
      kubernetes.request('POST', `${pods}/${name}/eviction`, {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { name },
      })
    await until(() => evict(names[0]))
    await expect(evict(names[1])).rejects.toThrow('disruption budget')
  })

  test('the ScaledObject passes the schema of KEDA', () => {
    expect(() => new ScaledObject(scaledObject()).validate()).not.toThrow()
  })

  // The definition is `config/crd/bases/keda.sh_scaledobjects.yaml` in KEDA's repository.
  const definition = process.env.HOLDFAST_KEDA_CRD
  test.skipIf(!definition)('the API server accepts it, given HOLDFAST_KEDA_CRD=FILE', async () => {
    await kubernetes.apply(readFileSync(definition, 'utf8'))
    const yaml = blockOfPage('kind: ScaledObject')
    await until(() => kubernetes.apply(yaml, { namespace }))
    const misspelled = kubernetes.apply(yaml.replace('minReplicaCount', 'minReplicas'))
    await expect(misspelled).rejects.toThrow('unknown field')
  })

  test('the program answers the probes at the address of its pod', async () => {
    for (const pod of [await startPod(), await startPod()]) {
      await until(async () => expect(await pod.probe('livenessProbe')).toBe(200))
      await until(async () => expect(await pod.probe('readinessProbe')).toBe(200))
    }
  })

  test('both queries count ready and running messages once, and the controller scales by them', async () => {
    const file = join(folder, 'targets.json')
    const targets = running.map(({ address }) => address)
    writeFileSync(file, JSON.stringify([{ targets, labels: { namespace } }]))
    prometheus = await prometheusServer({ targetFiles: [file] })
    cleanUps.push(() => prometheus.stop())
    await until(async () => expect(await depthForKeda()).toEqual([0]))

    await mail.send({ id: 'later' }, { delayMs: 3_600_000 })
    for (let id = 0; id < 47; id++) await mail.send({ id })
    await until(async () => {
      const inFlight = await prometheus.query('holdfast_queue_messages{state="in_flight"}')
      expect(inFlight.map(({ value }) => value)).toEqual([20, 20])
      expect(await depthForKeda()).toEqual([47])
    })
    const labels = { namespace, queue: 'mail' }
    expect(await externalMetric(prometheus, rulesOfPage(), 'holdfast_queue_depth', labels)).toEqual(
      [47],
    )
    cleanUps.push(await serveExternalMetrics(kubernetes, prometheus, rulesOfPage()))
    await until(async () => expect(await replicas()).toBe(5))
  })

  test('on SIGTERM the running handlers finish, and no new one starts', async () => {
    for (const { child } of running) child.kill('SIGTERM')
    for (const pod of running) {
      await until(async () => expect(await pod.probe('readinessProbe')).toBe(503))
      await until(async () => expect(await pod.probe('livenessProbe')).toBe(200))
      const metrics = await fetch(`http://${pod.address}/metrics`)
      expect(await metrics.text()).toMatch(/^holdfast_queue_messages\{.*in_flight.* 20$/m)
      expect(pod.printed('sent')).toEqual([])
    }
    writeFileSync(join(folder, 'release'), '')
    for (const pod of running) {
      expect(await pod.closed).toEqual([0, null])
      expect(pod.printed('began')).toHaveLength(10)
      expect(pod.printed('sent')).toEqual(pod.printed('began'))
    }
    expect(await mail.stats()).toMatchObject({ waiting: 28, inFlight: 0 })
  })

  test('without a pod the metric is absent, and the number of replicas stays', async () => {
    await until(async () => expect(await depthForKeda()).toEqual([]))
    const autoscaler = `/apis/autoscaling/v2/namespaces/${namespace}/horizontalpodautoscalers/mailer`
    await until(async () => {
      const { conditions } = (await kubernetes.request('GET', autoscaler)).status
      expect(conditions.map(({ reason }) => reason)).toContain('FailedGetExternalMetric')
    })
    expect(await replicas()).toBe(5)
  })

  test('a stuck handler gives its message back, and the process exits before SIGKILL', async () => {
    const pod = await startPod()
    await until(async () => expect(await mail.stats()).toMatchObject({ waiting: 1, inFlight: 0 }))
    await mail.send({ id: 'stuck', stuck: true })
    await until(() => expect(pod.printed('began')).toContain('stuck'))
    const hookSeconds = podSpec.containers[0].lifecycle.preStop.sleep.seconds
    const leftMs = (podSpec.terminationGracePeriodSeconds - hookSeconds) * 1_000
    pod.child.kill('SIGTERM')
    const timer = setTimeout(() => pod.child.kill('SIGKILL'), leftMs)
    expect(await pod.closed).toEqual([0, null])
    clearTimeout(timer)
    expect(await mail.stats()).toMatchObject({ waiting: 2, inFlight: 0 })
  })

  test('the probes pass while the engine is unavailable', async () => {
    const pod = await startPod()
    await database.kill()
    await until(async () => expect(await pod.probe('livenessProbe')).toBe(200))
    await until(async () => expect(await pod.probe('readinessProbe')).toBe(200))
    await database.restart()
  })
})
