/** Starts the processes of a test, and sends them commands. `process-kit.mjs` is the other side. */
import { fork } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type History, openHistory } from './history.ts'

export interface ProcessSettings {
  readonly name: string
  /** The folder of a built checkout. */
  readonly build: string
  readonly engine: string
  readonly url: string
  /** Linux divides the processor among sessions first, so the processes of one session starve together on a busy machine. */
  readonly hasOwnSession?: boolean
  readonly [setting: string]: unknown
}

interface Reply {
  /** 0 reports the start. */
  readonly call: number
  readonly value?: unknown
  readonly error?: string
}

export interface TestProcess {
  readonly name: string
  readonly exited: Promise<'stopped' | 'killed' | 'failed'>
  /** Rejects if the command throws or the process exits. */
  call<Value = unknown>(command: string, ...args: unknown[]): Promise<Value>
  signal(signal: 'SIGTERM' | 'SIGKILL'): Promise<unknown>
}

export interface Deployment extends AsyncDisposable {
  /** Holds the history, and the output of each process. */
  readonly folder: string
  readonly history: History
  /** The processes that have not exited. */
  readonly processes: ReadonlySet<TestProcess>
  /** Resolves when the node has started. */
  start(settings: ProcessSettings): Promise<TestProcess>
  open(gate: string): void
  /** Leaves the folder in place at the end. */
  keepFolder(): void
}

/** @returns whether the condition came true in time. */
export async function within(timeoutMs: number, condition: () => unknown): Promise<boolean> {
  for (const endMs = Date.now() + timeoutMs; Date.now() < endMs; await sleep(150)) {
    if (await condition()) return true
  }
  return false
}

export function deployment(program: URL): Deployment {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-deployment-'))
  const history = openHistory(join(folder, 'history.jsonl'))
  const processes = new Set<TestProcess>()
  let [isKept, isDisposed] = [false, false]

  async function start(settings: ProcessSettings): Promise<TestProcess> {
    if (isDisposed) throw new Error('the deployment has ended')
    const { name } = settings
    const log = join(folder, `${name}.log`)
    const output = openSync(log, 'a')
    const child = fork(program, [JSON.stringify({ ...settings, folder })], {
      detached: settings.hasOwnSession === true,
      // V8 would resize the young generation between 1 and 32 MB, which is more than the RSS may grow.
      execArgv: ['--expose-gc', '--min-semi-space-size=4', '--max-semi-space-size=4'],
      serialization: 'advanced',
      stdio: ['ignore', output, output, 'ipc'],
    })
    closeSync(output)
    const calls = new Map<number, (reply: Omit<Reply, 'call'>) => void>()
    const replyTo = <Value>(call: number): Promise<Value> =>
      new Promise((resolve, reject) =>
        calls.set(call, ({ value, error }) =>
          error === undefined ? resolve(value as Value) : reject(new Error(`${name}: ${error}`)),
        ),
      )
    child.on('message', (reply: Reply) => calls.get(reply.call)?.(reply))
    const self: TestProcess = {
      name,
      exited: new Promise((resolve) =>
        child.once('exit', (code, signal) => {
          const how = signal === 'SIGKILL' ? 'killed' : code === 0 ? 'stopped' : 'failed'
          const tail = how === 'failed' ? readFileSync(log, 'utf8').slice(-2_000) : ''
          processes.delete(self)
          history.record({ type: 'exited', process: name, how, output: tail })
          for (const settle of calls.values()) settle({ error: `exited (${how}) ${tail}` })
          resolve(how)
        }),
      ),
      call(command, ...args) {
        const call = calls.size
        child.send({ call, command, args }, (error) => {
          if (error) calls.get(call)?.({ error: error.message })
        })
        return replyTo(call)
      },
      signal(signal) {
        child.kill(signal)
        return self.exited
      },
    }
    processes.add(self)
    await replyTo(0)
    return self
  }

  return {
    folder,
    history,
    processes,
    start,
    open: (gate) => writeFileSync(join(folder, `${gate}.gate`), ''),
    keepFolder() {
      isKept = true
    },
    async [Symbol.asyncDispose]() {
      isDisposed = true
      await Promise.all([...processes].map((one) => one.signal('SIGKILL')))
      history[Symbol.dispose]()
      if (!isKept) rmSync(folder, { recursive: true })
    },
  }
}
