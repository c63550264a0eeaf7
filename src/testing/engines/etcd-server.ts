/**
 * etcd, as a single server or as a cluster that elects its leader. Acknowledged writes survive `kill`; leases go on after a restart.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Tls } from '../../core/runtime/tls/credentials.ts'
import { enginePath } from './availability.ts'
import { type EngineServer, externalServer, startServer } from './engine-server.ts'
import { freePorts } from './ports.ts'
import { untilOne } from './until.ts'
import { dataFolder } from './workspace.ts'

export interface EtcdServerOptions {
  /** `etcd` is the one on the `PATH`. Default: `etcd`. */
  readonly engine?: 'etcd' | 'etcd3.6'
  /** Flags without their dashes, such as `{ 'quota-backend-bytes': '1000000' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

/**
 * Starts one etcd server for tests.
 * @example
 * await using server = await etcdServer({ engine: 'etcd3.6' })
 */
export async function etcdServer(options: EtcdServerOptions = {}): Promise<EngineServer> {
  const external = options.settings ? undefined : externalServer(options.engine ?? 'etcd')
  if (external !== undefined) return external
  const [server] = await etcdCluster(1, options)
  return server as EngineServer
}

/** Starts one etcd server that requires client certificates. Its certificate must name `127.0.0.1`. */
export async function etcdServerWithTls(
  tls: Required<Tls>,
  options: EtcdServerOptions = {},
): Promise<EngineServer> {
  const [port = 0, peerPort, healthPort] = await freePorts(3)
  const peerUrl = `http://127.0.0.1:${peerPort}`
  const member = { name: 'holdfast', port, peerUrl, healthUrl: `http://127.0.0.1:${healthPort}` }
  return startMember({ ...member, tls }, `holdfast=${peerUrl}`, options)
}

/** Starts an etcd cluster, which is available while a majority of its members is running. */
export async function etcdCluster(
  size = 3,
  options: EtcdServerOptions = {},
): Promise<readonly EngineServer[]> {
  const ports = await freePorts(size * 3)
  const members = Array.from({ length: size }, (_, index) => ({
    name: `holdfast-${index}`,
    port: ports[3 * index] ?? 0,
    peerUrl: `http://127.0.0.1:${ports[3 * index + 1]}`,
    healthUrl: `http://127.0.0.1:${ports[3 * index + 2]}`,
  }))
  const cluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()
  return Promise.all(members.map((member) => startMember(member, cluster, options)))
}

interface Member {
  readonly name: string
  readonly port: number
  readonly peerUrl: string
  readonly healthUrl: string
  readonly tls?: Required<Tls>
}

function startMember(
  { name, port, peerUrl, healthUrl, tls }: Member,
  cluster: string,
  { engine = 'etcd', settings: overrides }: EtcdServerOptions,
): Promise<EngineServer> {
  const folder = dataFolder('etcd')
  const url = `${tls ? 'https' : 'http'}://127.0.0.1:${port}`
  for (const [file, pem] of Object.entries(tls ?? {})) writeFileSync(join(folder, file), pem)
  const settings = {
    name,
    'data-dir': folder,
    'listen-client-urls': url,
    'advertise-client-urls': url,
    'listen-peer-urls': peerUrl,
    'initial-advertise-peer-urls': peerUrl,
    'initial-cluster': cluster,
    logger: 'zap',
    'log-level': 'warn',
    // The shortest lease is one and a half election timeouts.
    'heartbeat-interval': '50',
    'election-timeout': '500',
    'listen-metrics-urls': healthUrl,
    'bcrypt-cost': '4',
    ...(tls && {
      'client-cert-auth': 'true',
      'trusted-ca-file': join(folder, 'ca'),
      'cert-file': join(folder, 'cert'),
      'key-file': join(folder, 'key'),
    }),
    ...overrides,
  }
  return startServer({
    name: 'etcd',
    url,
    port,
    folder,
    file: enginePath(engine),
    args: Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
    async isReady() {
      const response = await fetch(`${healthUrl}/health`, {
        signal: AbortSignal.timeout(2_000),
      })
      return (await response.text()).includes('"health":"true"')
    },
  })
}

/** Waits for a leader and returns it. */
export function etcdLeader(members: readonly EngineServer[]): Promise<EngineServer> {
  return untilOne('an etcd member leads', members, async ({ url }) => {
    const response = await fetch(`${url}/metrics`, { signal: AbortSignal.timeout(2_000) })
    return /^etcd_server_is_leader 1$/m.test(await response.text())
  })
}
