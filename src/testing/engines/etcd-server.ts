/**
 * etcd, as a single server or as a cluster that elects its leader. Acknowledged writes survive `kill`; leases go on after a restart.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Tls } from '../../runtime/tls/credentials.ts'
import { enginePath } from './available.ts'
import { type EngineServer, runningServer, startServer } from './engine-server.ts'
import { freePorts } from './ports.ts'
import { untilOne } from './until.ts'
import { dataFolder } from './workspace.ts'

/** Starts one etcd server for tests. */
export async function etcdServer(): Promise<EngineServer> {
  const running = runningServer('etcd')
  if (running !== undefined) return running
  const [server] = await etcdCluster(1)
  return server as EngineServer
}

/** A single server that wants certificates of its clients. Its own must name `127.0.0.1`. */
export async function etcdServerWithTls(tls: Required<Tls>): Promise<EngineServer> {
  const [port = 0, peerPort, healthPort] = await freePorts(3)
  const peerUrl = `http://127.0.0.1:${peerPort}`
  const secure = { tls, healthUrl: `http://127.0.0.1:${healthPort}` }
  return startMember({ name: 'holdfast', port, peerUrl, secure }, `holdfast=${peerUrl}`)
}

/** Members of one cluster. Each answers while a majority lives. */
export async function etcdCluster(size = 3): Promise<readonly EngineServer[]> {
  const ports = await freePorts(size * 2)
  const members = Array.from({ length: size }, (_, index) => ({
    name: `holdfast-${index}`,
    port: ports[2 * index] ?? 0,
    peerUrl: `http://127.0.0.1:${ports[2 * index + 1]}`,
  }))
  const cluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()
  return Promise.all(members.map((member) => startMember(member, cluster)))
}

interface Member {
  readonly name: string
  readonly port: number
  readonly peerUrl: string
  readonly secure?: { readonly tls: Required<Tls>; readonly healthUrl: string }
}

function startMember(
  { name, port, peerUrl, secure }: Member,
  cluster: string,
): Promise<EngineServer> {
  const folder = dataFolder('etcd')
  const url = `${secure ? 'https' : 'http'}://127.0.0.1:${port}`
  for (const [file, pem] of Object.entries(secure?.tls ?? {}))
    writeFileSync(join(folder, file), pem)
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
    ...(secure && {
      'client-cert-auth': 'true',
      'trusted-ca-file': join(folder, 'ca'),
      'cert-file': join(folder, 'cert'),
      'key-file': join(folder, 'key'),
      'listen-metrics-urls': secure.healthUrl,
    }),
  }
  return startServer({
    name: 'etcd',
    url,
    port,
    folder,
    file: enginePath('etcd'),
    args: Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
    async answers() {
      const response = await fetch(`${secure?.healthUrl ?? url}/health`, {
        signal: AbortSignal.timeout(2_000),
      })
      return (await response.text()).includes('"health":"true"')
    },
  })
}

/** Waits until one of the members leads. */
export function etcdLeader(members: readonly EngineServer[]): Promise<EngineServer> {
  return untilOne('an etcd member leads', members, async ({ url }) => {
    const response = await fetch(`${url}/metrics`, { signal: AbortSignal.timeout(2_000) })
    return /^etcd_server_is_leader 1$/m.test(await response.text())
  })
}
