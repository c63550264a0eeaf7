/**
 * Real partitions: each process runs in a network namespace of its own, joined to the others by a bridge. A partition
 * moves some of them to a second bridge, so packets vanish without an answer. The bridges are in a namespace, too: no packet
 * reaches the machine's network, and all of it ends with the test. The registry is a SQLite file, which no partition hides.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import type { TestContext } from 'vitest'

export interface PartitionedNetwork<Name extends string> {
  /** Runs a function that the program gave to `serve`. An error keeps its `code` and `outcome`. */
  call<Result = unknown>(name: Name, command: string, ...input: unknown[]): Promise<Result>
  /** These reach only each other. */
  partition(...side: Name[]): void
  heal(): void
  kill(name: Name): Promise<void>
  signal(name: Name, signal: NodeJS.Signals): void
  isRunning(name: Name): boolean
  /** Starts a killed process again. */
  start(name: Name): Promise<void>
}

interface Reply {
  readonly id: number
  readonly result?: unknown
  readonly error?: object
}

const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` }
const inside = ({ pid }: ChildProcess) => ['-t', String(pid), '-U', '-n', '--preserve-credentials']
const ip = (where: ChildProcess, ...lines: string[]) =>
  execFileSync('nsenter', [...inside(where), 'ip', '-batch', '-'], {
    env,
    input: `${lines.join('\n')}\n`,
  })

function isPermitted(): boolean {
  const trial =
    'ip link add br0 type bridge && ip link add v0 type veth && nsenter -t $$ -n unshare -n true'
  return spawnSync('unshare', ['-rn', 'sh', '-c', trial], { env }).status === 0
}

/**
 * @param program takes `node` and `serve` from `member.mjs`. All copies share one working folder.
 * @param variablesOf gives further environment variables, at each start of a process.
 */
export async function partitionedNetwork<const Name extends string>(
  context: Pick<TestContext, 'skip' | 'onTestFinished'>,
  program: URL,
  names: readonly Name[],
  variablesOf: (name: Name) => Record<string, string> = () => ({}),
): Promise<PartitionedNetwork<Name>> {
  if (!isPermitted())
    context.skip('needs Linux with user and network namespaces, and: apt-get install iproute2')
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-partitions-'))
  const all: ChildProcess[] = []
  context.onTestFinished(async () => {
    await Promise.all(all.map(kill))
    rmSync(cwd, { recursive: true, force: true })
  })

  /** A namespace lives as long as this process reads its input. */
  async function namespace(command: string, ...flags: string[]): Promise<ChildProcess> {
    const holder = spawn(command, [...flags, 'sh', '-c', 'echo; exec cat'], { env })
    all.push(holder)
    await once(holder.stdout, 'data')
    return holder
  }

  const hub = await namespace('unshare', '-rn')
  ip(hub, 'link add whole up type bridge', 'link add apart up type bridge')
  const homes = new Map<Name, ChildProcess>()
  const hostOf = (name: Name) => `192.0.2.${names.indexOf(name) + 1}`
  for (const [index, name] of names.entries()) {
    const home = await namespace('nsenter', ...inside(hub), 'unshare', '-n')
    homes.set(name, home)
    ip(hub, `link add v${index} up master whole type veth peer name eth netns ${home.pid}`)
    ip(home, 'link set lo up', `address add ${hostOf(name)}/24 dev eth`, 'link set eth up')
  }

  const children = new Map<Name, ChildProcess>()
  let calls = 0
  async function start(name: Name): Promise<void> {
    const command = [process.execPath, fileURLToPath(program), name, hostOf(name), ...names]
    const child = spawn('nsenter', [...inside(homes.get(name) as ChildProcess), ...command], {
      cwd,
      // Linux divides the processor among sessions first, so members that share one starve together beside the soaks.
      detached: true,
      env: { ...env, ...variablesOf(name) },
      serialization: 'advanced',
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    })
    all.push(child.setMaxListeners(0))
    children.set(name, child)
    await resultOf(child, 0)
  }
  const partition = (...side: Name[]): void =>
    void ip(
      hub,
      ...names.map(
        (name, index) => `link set v${index} master ${side.includes(name) ? 'apart' : 'whole'}`,
      ),
    )

  await Promise.all(names.map(start))
  return {
    start,
    partition,
    heal: () => partition(),
    kill: (name) => kill(children.get(name) as ChildProcess),
    signal: (name, signal) => void children.get(name)?.kill(signal),
    isRunning: (name) => children.get(name)?.connected === true,
    async call<Result>(name: Name, command: string, ...input: unknown[]) {
      const child = children.get(name)
      if (!child?.connected)
        throw new Error(
          `${name} does not run: it ended with ${child?.signalCode ?? child?.exitCode}`,
        )
      child.send({ id: ++calls, command, input }, () => {})
      return (await resultOf(child, calls)) as Result
    },
  }
}

function resultOf(child: ChildProcess, wanted: number): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const died = () => reject(Object.assign(new Error('the process ended'), { outcome: 'unknown' }))
    function hear({ id, result, error }: Reply): void {
      if (id !== wanted) return
      child.off('message', hear).off('exit', died)
      if (error === undefined) resolve(result)
      else reject(Object.assign(new Error(), error))
    }
    child.on('message', hear).once('exit', died)
  })
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  child.kill('SIGKILL')
  await once(child, 'exit')
}
