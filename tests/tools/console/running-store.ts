/**
 * A fixture: the processes of `store.live-child.mjs`, on files of their own.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const storeServices: readonly string[] = ['order', 'stock', 'payment', 'bank']

export interface RunningStore {
  /** @returns the address of web. */
  start(): Promise<string>
  add(instance: string): Promise<unknown>
  signal(instance: string, name: NodeJS.Signals): void
  close(): Promise<void>
}

/** @param slow the service that takes its time. */
export function runningStore(slow: string): RunningStore {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-store-'))
  const children = new Map<string, ChildProcess>()
  const exits: Promise<unknown>[] = []

  function add(instance: string): Promise<{ readonly port?: number }> {
    const child = fork(new URL('store.live-child.mjs', import.meta.url), [instance, folder, slow], {
      execArgv: [],
    })
    children.set(instance, child)
    exits.push(once(child, 'exit'))
    return new Promise((resolve, reject) => {
      child.once('message', resolve)
      child.once('exit', () => reject(new Error(`${instance} ended`)))
    })
  }

  return {
    add,
    async start() {
      await Promise.all(storeServices.map((name) => add(`${name}-1`)))
      return `http://127.0.0.1:${(await add('web-1')).port}`
    },
    signal: (instance, name) => void children.get(instance)?.kill(name),
    async close() {
      for (const child of children.values()) child.kill('SIGKILL')
      await Promise.all(exits)
      rmSync(folder, { recursive: true })
    },
  }
}
