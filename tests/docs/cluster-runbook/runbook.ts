/** Runs the shell blocks of `docs/operations/cluster.md` on machines that are loopback addresses. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { clusterStores } from 'holdfast/drivers/cluster'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { expect, onTestFinished, vi } from 'vitest'
import { read, root } from '../samples.ts'

export const secret = 'the secret of the runbook'
export const founders = ['a', 'b', 'c']
export const until = <T>(check: () => Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 120_000, interval: 200 })

/** The ports of the page are fixed, so each process of the tests has addresses of its own. */
export const loopback = (last: number): string =>
  `127.${1 + ((process.pid >> 8) % 250)}.${process.pid % 256}.${last}`
const hostOf = (id: string): string => loopback(id.charCodeAt(0))

/** The shell blocks below a heading. */
export function blocksOf(heading: string): string[] {
  const sections = read('docs/operations/cluster.md').split(/^## /m)
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = [...section.matchAll(/```sh\n([\s\S]*?)```/g)].map(([, code = '']) => code.trim())
  expect(blocks, heading).not.toEqual([])
  return blocks
}

/** A folder in which `holdfast` is installed. Its processes end with the test. */
export function workspace() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-runbook-'))
  const bin = join(folder, 'node_modules/.bin')
  mkdirSync(bin, { recursive: true })
  const program = `#!/bin/sh\nexec "${process.execPath}" "${join(root, 'dist/tools/cli/main.js')}" "$@"\n`
  writeFileSync(join(bin, 'holdfast'), program, { mode: 0o755 })
  const stops: (() => Promise<unknown>)[] = []
  onTestFinished(async () => {
    await Promise.all(stops.map((stop) => stop()))
    rmSync(folder, { recursive: true })
  })

  function shell(script: string, variables: Record<string, string>) {
    const path = `${bin}:${process.env.PATH}`
    const env = { PATH: path, HOLDFAST_CLUSTER_SECRET: secret, ...variables }
    const child = spawn('sh', ['-ec', script], { cwd: folder, env, detached: true })
    let output = ''
    let isOver = false
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
    const ended = once(child, 'close').then(([code]) => {
      isOver = true
      return { code, output }
    })
    function stop(signal: NodeJS.Signals = 'SIGKILL') {
      try {
        if (!isOver) process.kill(-Number(child.pid), signal)
      } catch {
        // It has just ended.
      }
      return ended
    }
    stops.push(stop)
    return { ended, stop, output: () => output }
  }
  return { folder, shell }
}

export function connect(members: readonly string[], clusterId?: string) {
  const runtime = nodeRuntime()
  const options = { members, secret, clusterId, namespace: 'shop', callTimeoutMs: 60_000 }
  const stores = clusterStores(runtime, options)
  onTestFinished(() => stores.close().then(runtime.close))
  return stores
}

/** Starts three members as the page says. */
export async function runbookCluster(moreFlags = '') {
  const { folder, shell } = workspace()
  const addresses = founders.map((id) => `${hostOf(id)}:4100`)
  const members = new Map<string, ReturnType<typeof shell>>()
  const on = (id: string, script: string) =>
    shell(script, {
      ID: id,
      HOST: hostOf(id),
      PEERS: founders.map((peer, index) => `${peer}=${addresses[index]}`).join(),
      MEMBERS: addresses.join(),
    })
  const [start] = blocksOf('Start')
  const [status = ''] = blocksOf('Monitor')
  const cluster = {
    folder,
    members,
    start: (id: string, script = '') => void members.set(id, on(id, script)),
    stop: (id: string, signal: NodeJS.Signals) => members.get(id)?.stop(signal),
    async run(script = '', id = 'a'): Promise<string> {
      const { code, output } = await on(id, script).ended
      expect(code, `${script}\n${output}`).toBe(0)
      return output
    },
    status: () => on('a', status).ended,
    get: (id: string, path: string) => fetch(`http://${hostOf(id)}:9100${path}`),
    healthy: (ids = founders) =>
      until(async () => {
        for (const id of ids) {
          const response = await cluster.get(id, '/health').then((one) => one.json(), String)
          expect(response, members.get(id)?.output()).toEqual({ healthy: true })
        }
      }),
    connect: (clusterId?: string) => connect(addresses, clusterId),
  }
  for (const id of founders) cluster.start(id, `${start} ${moreFlags}`)
  await cluster.healthy()
  return cluster
}

export type RunbookCluster = Awaited<ReturnType<typeof runbookCluster>>
