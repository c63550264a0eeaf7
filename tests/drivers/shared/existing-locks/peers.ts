/** Real processes that take locks with Redisson, Curator and `etcdctl`. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { enginePath } from '../../../../src/testing/engines/availability.ts'

export const ttlMs = 4_000
const run = promisify(execFile)

export interface Peer {
  lock(name: string): Promise<void>
  unlock(name: string): Promise<void>
  /** Adds one to the number in the file, under the lock. */
  increment(name: string, file: string): Promise<unknown>
  kill(): Promise<void>
}

export function startProcess(command: string, args: readonly string[]) {
  const child = spawn(command, args)
  const closed = once(child, 'close')
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  let errors = ''
  child.stderr.on('data', (data) => {
    errors += data
  })
  return {
    stdin: child.stdin,
    async nextLine(): Promise<void> {
      if ((await lines.next()).done) throw new Error(`${command} has ended: ${errors}`)
    },
    async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
      child.kill(signal)
      await closed
    },
  }
}

export async function javaPeer(
  library: 'redisson' | 'curator',
  folder: string,
  args: readonly string[],
): Promise<Peer> {
  const main = library === 'redisson' ? 'RedissonPeer' : 'CuratorPeer'
  const classPath = ['-cp', `${dirname(enginePath(library))}/*:${folder}`]
  if (!existsSync(join(folder, `${main}.class`))) {
    const sources = ['Peer', main].map((name) => join(import.meta.dirname, `${name}.java`))
    await run('javac', [
      '-J-XX:TieredStopAtLevel=1',
      '-proc:none',
      ...classPath,
      '-d',
      folder,
      ...sources,
    ])
  }
  const java = startProcess('java', [
    '-XX:TieredStopAtLevel=1',
    ...classPath,
    main,
    String(ttlMs),
    ...args,
  ])
  await java.nextLine()
  const command =
    (name: string) =>
    (...words: string[]) => {
      java.stdin.write(`${[name, ...words].join('\t')}\n`)
      return java.nextLine()
    }
  return {
    lock: command('lock'),
    unlock: command('unlock'),
    increment: command('increment'),
    kill: java.kill,
  }
}

export function etcdctlPeer(url: string): Peer {
  const etcdctl = enginePath('etcdctl')
  const args = [`--endpoints=${url}`, 'lock', `--ttl=${ttlMs / 1_000}`]
  const increment = 'n=$(cat "$0"); sleep 0.002; echo $((n + 1)) >"$0"'
  const holders = new Map<string, ReturnType<typeof startProcess>>()
  return {
    lock(name) {
      const holder = startProcess(etcdctl, [...args, name])
      holders.set(name, holder)
      return holder.nextLine()
    },
    unlock: async (name) => holders.get(name)?.kill('SIGINT'),
    increment: (name, file) => run(etcdctl, [...args, name, '--', 'sh', '-c', increment, file]),
    async kill() {
      for (const holder of holders.values()) await holder.kill()
    },
  }
}
