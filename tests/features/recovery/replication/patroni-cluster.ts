/** Three Postgres servers under Patroni with a synchronous standby, and the ways in which their primary fails. */
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { enginePath } from '../../../../src/testing/engines/availability.ts'
import { startServer } from '../../../../src/testing/engines/engine-server.ts'
import { freePorts } from '../../../../src/testing/engines/ports.ts'
import { postgresOwner } from '../../../../src/testing/engines/postgres/postgres-data.ts'
import { signalAll } from '../../../../src/testing/engines/process-tree.ts'
import { until } from '../../../../src/testing/engines/until.ts'
import { dataFolder } from '../../../../src/testing/engines/workspace.ts'
import { postgresProcesses } from './postmaster.ts'

const shared = {
  ttl: 20,
  loop_wait: 1,
  retry_timeout: 9,
  primary_start_timeout: 0,
  synchronous_mode: true,
  synchronous_mode_strict: true,
  postgresql: {
    use_pg_rewind: true,
    parameters: { wal_level: 'logical', wal_keep_size: '512MB', shared_buffers: '16MB' },
  },
}

async function member(name: string, port: number, apiPort: number, etcdPort: number) {
  const folder = dataFolder('patroni', postgresOwner())
  const data = join(folder, 'data')
  const address = (at: number) => ({
    listen: `127.0.0.1:${at}`,
    connect_address: `127.0.0.1:${at}`,
  })
  const settings = {
    scope: 'shop',
    name,
    restapi: address(apiPort),
    watchdog: { mode: 'off' },
    etcd: { host: `127.0.0.1:${etcdPort}` },
    bootstrap: { dcs: shared, initdb: [{ encoding: 'UTF8' }, 'data-checksums', 'no-sync'] },
    postgresql: {
      ...address(port),
      data_dir: data,
      bin_dir: dirname(enginePath('postgres')),
      pgpass: join(folder, 'pgpass'),
      authentication: {
        superuser: { username: 'postgres', password: 'owner' },
        replication: { username: 'replicator', password: 'copy' },
      },
      parameters: { unix_socket_directories: folder },
      pg_hba: ['all', 'replication'].map((what) => `host ${what} all 127.0.0.1/32 scram-sha-256`),
    },
  }
  writeFileSync(join(folder, 'patroni.yml'), JSON.stringify(settings))
  const api = (path: string, init = {}) =>
    fetch(`http://127.0.0.1:${apiPort}${path}`, { signal: AbortSignal.timeout(60_000), ...init })
  const patroni = await startServer({
    name: 'patroni',
    url: `http://127.0.0.1:${apiPort}`,
    port: apiPort,
    folder,
    file: enginePath('patroni'),
    args: [join(folder, 'patroni.yml')],
    owner: postgresOwner(),
    isReady: async () => (await api('/cluster')).ok,
  })
  const signal = (which) => signalAll(postgresProcesses(data), which)
  onTestFinished(async () => {
    await patroni.kill()
    signal('SIGKILL')
    await patroni.stop()
  })
  return { name, port, api, patroni, signal }
}

/** With version 2 of the API: over version 3, Patroni 3.0 can keep a stale key for good and never choose a standby. */
async function etcdWithV2() {
  const [port, peerPort] = await freePorts(2)
  const [url, peerUrl] = [port, peerPort].map((at) => `http://127.0.0.1:${at}`)
  const folder = dataFolder('etcd')
  const args = [
    '--enable-v2',
    `--data-dir=${folder}`,
    `--initial-cluster=default=${peerUrl}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
  ]
  const isReady = async () => (await fetch(`${url}/health`)).ok
  return startServer({ name: 'etcd', url, port, folder, file: enginePath('etcd'), args, isReady })
}

export async function patroniCluster() {
  const etcd = await etcdWithV2()
  onTestFinished(() => etcd.stop())
  const ports = await freePorts(6)
  const members = await Promise.all(
    [0, 1, 2].map((index) => member(`db${index}`, ports[index], ports[index + 3], etcd.port)),
  )
  const roles = async (requested = members[0]) =>
    (await (await requested.api('/cluster')).json()).members
  const whole = () =>
    until('the cluster has a leader and two standbys', 300_000, async () => {
      const all = await roles()
      const leader = all.find(({ role }) => role === 'leader')
      const standby = all.find(({ role }) => role === 'sync_standby')
      const isCurrent = ({ state, timeline }) =>
        /running|streaming/.test(state) && timeline === leader?.timeline
      if (all.filter(isCurrent).length < 3 || standby === undefined) return false
      const primary = members.find(({ name }) => name === leader.name)
      return (await primary.api('/primary')).ok && { primary, standby: standby.name }
    })
  const replaced = (old) =>
    until('another server leads', 300_000, async () => {
      const others = members.filter((one) => one !== old)
      return (await Promise.all(others.map(({ api }) => api('/primary')))).some(({ ok }) => ok)
    })

  /** Each returns how to repair the server. */
  const faults = {
    crash: (server) => server.signal('SIGKILL'),
    async switchover(server, candidate) {
      const body = JSON.stringify({ leader: server.name, candidate })
      await server.api('/switchover', { method: 'POST', body })
    },
    async 'lost machine'(server) {
      await server.patroni.kill()
      server.signal('SIGKILL')
      return () => server.patroni.restart()
    },
    async 'frozen machine'(server) {
      await server.patroni.pause()
      server.signal('SIGSTOP')
      return () => {
        server.signal('SIGCONT')
        server.patroni.resume()
      }
    },
    // Postgres goes on as a second primary.
    async 'frozen Patroni'(server) {
      await server.patroni.pause()
      return () => server.patroni.resume()
    },
  }

  await whole()
  return {
    ports: members.map(({ port }) => port),
    faults: Object.keys(faults),
    /** @param meanwhile runs while the former primary is still broken. */
    async failOver(fault: string, meanwhile: () => Promise<unknown>) {
      const { primary, standby } = await whole()
      const repair = await faults[fault](primary, standby)
      await replaced(primary)
      await meanwhile()
      await repair?.()
      await whole()
    },
  }
}
