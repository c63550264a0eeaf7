/**
 * A real server in a child process, with a loopback port and temporary data. Tests can kill, pause and restart it. It ends
 * when this process ends, for whatever reason.
 *
 * `kill` does not lose unsynced writes, because the kernel keeps the written pages. It tests recovery and the order of
 * acknowledgements, but not `fsync`.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs'
import process from 'node:process'
import { type EngineName, externalUrl } from './availability.ts'
import { hasEnded, pauseTree, processTree, signalAll } from './process-tree.ts'
import { until } from './until.ts'
import { logFile, type Owner, openWorkspace } from './workspace.ts'

export interface EngineServer extends AsyncDisposable {
  /** What a client connects to. */
  readonly url: string
  readonly host: string
  readonly port: number
  /** `false` for a server from `HOLDFAST_TEST_…=URL`: all methods but `stop` and `log` throw. */
  readonly controlled: boolean
  /** `kill -9` for the server and all its processes; the data stays. Returns when they are gone. */
  kill(): Promise<void>
  /**
   * Restarts the server with the same port and data, and waits until it is ready. A running server is shut down gracefully
   * first.
   */
  restart(): Promise<void>
  /** Freezes the server, as a long garbage collection would. Connections stay open but get no response. */
  pause(): Promise<void>
  /** Lets a paused server continue. */
  resume(): void
  /** Ends it and deletes its data. Safe to repeat. */
  stop(): Promise<void>
  /** What the server has written to its log so far. */
  log(): string
}

export interface ServerCommand {
  readonly name: string
  readonly url: string
  readonly port: number
  readonly folder: string
  readonly file: string
  readonly args: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  readonly owner?: Owner
  /** The signal for a prompt graceful shutdown, even with clients connected. Default: `SIGTERM`. */
  readonly stopSignal?: NodeJS.Signals
  /** A readiness probe in the server's own protocol. */
  isReady(): Promise<boolean>
  /** Called before `kill`, if the server is running and not paused. */
  beforeKill?(): Promise<void>
  /** Should be generous, to allow for a busy machine. Default: 60 seconds. */
  readonly startWithinMs?: number
}

const STOP_WITHIN_MS = 20_000
const LOG_TAIL_CHARS = 3_000
let serversStarted = 0

export async function startServer(command: ServerCommand): Promise<EngineServer> {
  serversStarted += 1
  const log = logFile(`${command.name}-${serversStarted}`)
  const readLog = () => readFileSync(log, 'utf8')
  let running = await launch(command, log)
  let paused: readonly number[] = []

  const resume = () => {
    signalAll(paused, 'SIGCONT')
    const { watchdog } = openWorkspace()
    for (const pid of paused) if (pid !== running.pid) watchdog.remove(pid)
    paused = []
  }
  const kill = async () => {
    await running.end()
    resume()
  }
  const stop = async () => {
    await kill()
    rmSync(command.folder, { recursive: true, force: true, maxRetries: 5 })
  }
  return {
    url: command.url,
    host: '127.0.0.1',
    port: command.port,
    controlled: true,
    async kill() {
      if (command.beforeKill && paused.length === 0 && !hasEnded(running.pid)) {
        await command.beforeKill()
      }
      await kill()
    },
    async restart() {
      resume()
      await running.end(command.stopSignal ?? 'SIGTERM')
      running = await launch(command, log)
    },
    async pause() {
      paused = await pauseTree(running.pid)
      // A stopped process cannot notice its parent's death, so each is registered with the watchdog.
      const { watchdog } = openWorkspace()
      for (const pid of paused) if (pid !== running.pid) watchdog.add(pid)
    },
    resume,
    stop,
    log: readLog,
    [Symbol.asyncDispose]: stop,
  }
}

interface RunningProcess {
  readonly pid: number
  /** Sends the signal, and kills the server if it does not exit in time. Without a signal, kills it at once. */
  end(signal?: NodeJS.Signals): Promise<void>
}

async function launch(command: ServerCommand, log: string): Promise<RunningProcess> {
  const { name, startWithinMs = 60_000 } = command
  const child = spawnServer(command, log)
  const { pid } = child
  if (pid === undefined) {
    const cause = await new Promise((resolve) => child.once('error', resolve))
    throw new Error(`${name} could not be started`, { cause })
  }
  const { watchdog } = openWorkspace()
  watchdog.add(pid)
  const exited = new Promise<void>((resolve) => {
    child.once('exit', () => {
      watchdog.remove(pid)
      resolve()
    })
  })
  const hasExited = () => child.exitCode !== null || child.signalCode !== null
  const server: RunningProcess = {
    pid,
    async end(signal) {
      child.ref()
      const pids = processTree(pid)
      const kill = () => signalAll(processTree(pid), 'SIGKILL')
      let timer: NodeJS.Timeout | undefined
      if (!hasExited()) {
        if (signal === undefined) kill()
        else if (child.kill(signal)) timer = setTimeout(kill, STOP_WITHIN_MS)
      }
      await exited
      clearTimeout(timer)
      await until(`all processes of ${name} are gone`, STOP_WITHIN_MS, () => pids.every(hasEnded))
    },
  }
  try {
    const outcome = await until(`${name} answers`, startWithinMs, async () =>
      hasExited() ? 'exited' : (await command.isReady()) && 'ready',
    )
    if (outcome === 'exited') throw new Error(`${name} exited while it started`)
  } catch (cause) {
    await server.end()
    const tail = readFileSync(log, 'utf8').slice(-LOG_TAIL_CHARS)
    throw new Error(`${name} did not start. The end of its log:\n${tail}`, { cause })
  }
  child.unref() // a forgotten server does not keep a program alive
  return server
}

function spawnServer(command: ServerCommand, log: string): ChildProcess {
  // The server writes the file itself: nothing is lost while we are busy or after we are gone.
  const output = openSync(log, 'a')
  try {
    return spawn(command.file, command.args, {
      cwd: command.folder,
      env: {
        PATH: process.env.PATH,
        HOME: command.folder,
        LC_ALL: 'C.UTF-8',
        ...command.env,
      },
      stdio: ['ignore', output, output],
      detached: true, // its own process group: it gets no Ctrl-C, and its children end with it
      ...command.owner,
    })
  } finally {
    closeSync(output)
  }
}

/** Returns the server that `HOLDFAST_TEST_…=URL` names, if any. It may be shared, so use unique names. */
export function externalServer(name: EngineName): EngineServer | undefined {
  const url = externalUrl(name)
  if (url === undefined) return undefined
  const { hostname, port } = new URL(url)
  const refuse = () => {
    throw new Error(`${url} was not started by this process, which leaves it alone`)
  }
  return {
    url,
    host: hostname,
    port: Number(port),
    controlled: false,
    kill: async () => refuse(),
    restart: async () => refuse(),
    pause: async () => refuse(),
    resume: refuse,
    stop: async () => {},
    log: () => '',
    [Symbol.asyncDispose]: async () => {},
  }
}
