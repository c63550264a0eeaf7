/**
 * The control plane of Kubernetes on loopback: an API server on an etcd of its own, and optionally controllers. There is no
 * scheduler and no kubelet, so pods stay pending.
 */
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, startServer } from '../engine-server.ts'
import { etcdCluster } from '../etcd-server.ts'
import { freePort } from '../ports.ts'
import { certificateAuthority } from '../tls/certificate-authority.ts'
import { dataFolder } from '../workspace.ts'
import { type KubernetesApi, kubernetesApi } from './kubernetes-api.ts'

export interface KubernetesServerOptions {
  /** Controllers to run, as `kube-controller-manager` names them: `deployment`, `replicaset`, `horizontalpodautoscaling`… */
  readonly controllers?: readonly string[]
}

export interface KubernetesServer extends EngineServer, KubernetesApi {
  /** The path of a kubeconfig for this server alone, with an administrator's token. */
  readonly kubeconfig: string
}

type Flags = Readonly<Record<string, string | number | boolean>>

/**
 * Starts a Kubernetes API server for tests. It validates and stores objects, but runs no pod.
 *
 * @example
 * import { kubernetesServer } from 'holdfast/testing/engines'
 *
 * const server = await kubernetesServer()
 * const web = workload(node, 'web', { command: ['node', 'web.js'], copies: 2 })
 * await server.apply(web.toKubernetes())
 * await server.stop()
 */
export async function kubernetesServer(
  options: KubernetesServerOptions = {},
): Promise<KubernetesServer> {
  const programs = dirname(enginePath('kubernetes'))
  const { ca, cert, key } = certificateAuthority().issue(['127.0.0.1'])
  const token = randomUUID()
  const started = [...(await etcdCluster(1))]

  async function stop(): Promise<void> {
    for (const server of started.toReversed()) await server.stop()
  }

  async function start(name: string, readyPath: string, flags: Flags) {
    const port = await freePort()
    const folder = dataFolder(name)
    const url = `https://127.0.0.1:${port}`
    const api = kubernetesApi(url, String(ca), token)
    const tokens = `${token},admin,admin,system:masters\n`
    const files = { cert, key, tokens, kubeconfig: buildKubeconfig(url, String(ca), token) }
    for (const [file, content] of Object.entries(files)) writeFileSync(join(folder, file), content)
    const serving = {
      'bind-address': '127.0.0.1',
      'secure-port': port,
      'tls-cert-file': 'cert',
      'tls-private-key-file': 'key',
    }
    const server = await startServer({
      name,
      url,
      port,
      folder,
      file: join(programs, name),
      startWithinMs: 110_000,
      args: Object.entries({ ...serving, ...flags }).map(([flag, value]) => `--${flag}=${value}`),
      isReady: () => api.request('GET', readyPath).then(() => true),
    })
    started.push(server)
    return { ...server, ...api, kubeconfig: join(folder, 'kubeconfig') }
  }

  try {
    const server = await start('kube-apiserver', '/readyz', apiServerFlags(started[0]?.url ?? ''))
    if (options.controllers?.length) {
      await start('kube-controller-manager', '/healthz', {
        kubeconfig: server.kubeconfig,
        controllers: options.controllers.join(),
        'leader-elect': false,
        'horizontal-pod-autoscaler-sync-period': '1s',
      })
    }
    return { ...server, stop, [Symbol.asyncDispose]: stop }
  } catch (error) {
    await stop()
    throw error
  }
}

function apiServerFlags(etcdUrl: string): Flags {
  return {
    'etcd-servers': etcdUrl,
    // The reconciler refuses a loopback address.
    'advertise-address': '127.0.0.1',
    'endpoint-reconciler-type': 'none',
    'service-cluster-ip-range': '127.1.0.0/24',
    'token-auth-file': 'tokens',
    'authorization-mode': 'RBAC',
    'service-account-issuer': 'holdfast',
    'service-account-key-file': 'cert',
    'service-account-signing-key-file': 'key',
    // It would refuse pods until a controller has made the account of their namespace.
    'disable-admission-plugins': 'ServiceAccount',
  }
}

function buildKubeconfig(server: string, ca: string, token: string): string {
  const name = 'holdfast-test'
  return JSON.stringify({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name, cluster: { server, 'certificate-authority-data': btoa(ca) } }],
    users: [{ name, user: { token } }],
    contexts: [{ name, context: { cluster: name, user: name } }],
    'current-context': name,
  })
}
