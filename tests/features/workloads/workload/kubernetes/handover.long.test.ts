/** A running workload gets an autoscaler, a Service and KEDA, with kubectl on a real API server. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ScaledObject } from '@kubernetes-models/keda/keda.sh/v1alpha1/ScaledObject'
import { holdfast } from 'holdfast'
import { autoscaler, cpuLoad, type KubernetesOptions, queueLoad, workload } from 'holdfast/compute'
import { queue } from 'holdfast/messaging'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import {
  engineSuiteWith,
  type KubernetesServer,
  kubernetesServer,
} from '../../../../../src/api/testing/engines.ts'
import { until } from './cluster.ts'

const keda = { prometheusUrl: 'http://127.0.0.1:9090', namespace: 'default' }
let server: KubernetesServer

async function exported(
  name: string,
  { fence = false, isScaled = true },
  options?: KubernetesOptions,
) {
  await using node = holdfast({ namespace: 'shop', observe: [] })
  const web = workload(node, name, { command: ['run'], copies: 12, needs: { cpu: 1 }, fence })
  const target = [cpuLoad({ share: 0.7 }), queueLoad(queue(node, '邮件'), { oldestMs: 500 })]
  if (isScaled) autoscaler(node, name, { workload: web, copiesMin: 10, copiesMax: 30, target })
  return web.toKubernetes(options)
}

/** With only this server's kubeconfig, and a cache beside it. */
function shell(command: string, input = ''): string {
  const { kubeconfig } = server
  const env = {
    PATH: process.env.PATH,
    KUBECONFIG: kubeconfig,
    KUBECACHEDIR: join(dirname(kubeconfig), 'cache'),
  }
  return execFileSync('sh', ['-c', command], { input, env, encoding: 'utf8', stdio: 'pipe' })
}

const hasKubectl = execFileSync('sh', ['-c', 'command -v kubectl || true']).length > 0

engineSuiteWith(describe)(['kubernetes'], 'a running workload', () => {
  beforeAll(async () => {
    server = await kubernetesServer()
  }, 240_000)
  afterAll(() => server?.stop())

  test.skipIf(!hasKubectl).each([
    { flags: '', fence: false },
    { flags: '', fence: true },
    { flags: '--server-side', fence: false },
    { flags: '--server-side', fence: true },
  ])('keeps its pods with the command in the comment: %o', async ({ flags, fence }) => {
    const name = `web${flags.length}-${fence}`
    const object = `${fence ? 'statefulset' : 'deployment'} ${name}`
    const apply = (yaml: string) => shell(`kubectl apply ${flags} -f -`, yaml)
    const replicas = () => shell(`kubectl get ${object} -o jsonpath={.spec.replicas}`)
    apply(await exported(name, { fence, isScaled: false }))
    const yaml = await exported(name, { fence }, { service: true })
    shell([...yaml.matchAll(/^# \$ (.*)$/gm)][flags ? 1 : 0][1])
    apply(yaml)
    expect(replicas()).toBe('12')
    shell(`kubectl scale ${object} --replicas=25`)
    apply(await exported(name, { fence }, { image: 'shop:2' }))
    expect(replicas()).toBe('25')
  })

  test('gets a Service even if its name begins with a digit', async () => {
    const objects = await server.apply(await exported('3d', {}, { service: true }))
    expect(objects[1]).toMatchObject({ kind: 'Service', metadata: { name: 'service-3d' } })
  })

  test('gets a ScaledObject that passes the schema of KEDA', async () => {
    const scaled = parseAllDocuments(await exported('schema', {}, { keda }))[1].toJS()
    expect(() => new ScaledObject(scaled).validate()).not.toThrow()
  })

  // The definition is `config/crd/bases/keda.sh_scaledobjects.yaml` in KEDA's repository.
  const definition = process.env.HOLDFAST_KEDA_CRD
  test.skipIf(!definition)('the API server accepts it, given HOLDFAST_KEDA_CRD=FILE', async () => {
    await server.apply(readFileSync(definition, 'utf8'))
    const yaml = await exported('scaled', {}, { keda })
    const objects = await until(() => server.apply(yaml, { dryRun: true }))
    expect(objects[1].spec.triggers).toHaveLength(2)
  })
})
