/**
 * The watchdog process: it starts the children of its parent, and kills them when the parent is gone. The kernel closes
 * the channel however the parent dies. Because the watchdog starts them itself, no child is ever unknown to it.
 *
 * A child with `fence` may run only until the time of the last `fence` message, which the parent keeps renewing. So a parent
 * that is frozen loses its children too.
 */
import { spawn } from 'node:child_process'
import type { Program } from '../../processes/child-processes.ts'
import { monotonicMs } from '../clock.ts'
import { terminateGroup, waitForGroupExit } from './process-group.ts'
import { signalGroup, terminate } from './signals.ts'

export type ToWatchdog =
  | { readonly type: 'spawn'; readonly id: number; readonly program: Program }
  | { readonly type: 'terminate'; readonly id: number; readonly drainMs: number }
  | { readonly type: 'fence'; readonly atMs: number }

export type FromWatchdog =
  | { readonly type: 'spawned'; readonly id: number; readonly pid: number | undefined }
  | { readonly type: 'exited'; readonly id: number; readonly how: string }

interface WatchedChild {
  readonly fence: boolean
  readonly gone: Promise<unknown>
  kill(signal: NodeJS.Signals): void
}

const children = new Map<number, WatchedChild>()
/** The watchdog itself has had a signal, probably together with all other processes. */
let wasSignalled = false
let fenceAtMs = 0
let fenceTimer: NodeJS.Timeout | undefined

function send(message: FromWatchdog): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {})
}

async function run(id: number, program: Program): Promise<string> {
  const { command, environment, fence, drainMs = 0 } = program
  if (!process.connected || (fence && monotonicMs() >= fenceAtMs)) return 'fenced'
  const child = spawn(command[0] ?? '', command.slice(1), {
    env: environment,
    stdio: ['ignore', 'inherit', 'inherit'],
    detached: true,
  })
  const exited = new Promise<string>((resolve) => {
    child.on('error', ({ message }) => resolve(message))
    child.once('exit', (code, signal) => resolve(signal ?? `exit ${code}`))
  })
  const sent = new Set<NodeJS.Signals>()
  // Each signal only once: a second SIGTERM cuts the drain of many programs short.
  function kill(signal: NodeJS.Signals): void {
    if (sent.has(signal)) return
    sent.add(signal)
    if (signal === 'SIGTERM') terminateGroup(child.pid)
    else signalGroup(child.pid, signal)
  }
  // A shell or npm exits at SIGTERM, while the program that it started still drains.
  const gone: Promise<string> = exited.then(async (how) => {
    // Someone else has terminated the child, so the rest of its group gets the usual time to drain.
    if (!sent.has('SIGTERM') && (how === 'SIGTERM' || how === 'exit 143')) {
      // A service manager has signalled the others too.
      if (wasSignalled) sent.add('SIGTERM')
      void terminate({ kill, gone }, drainMs)
    }
    if (child.pid !== undefined && sent.has('SIGTERM'))
      await waitForGroupExit(child.pid, () => sent.has('SIGKILL'))
    return how
  })
  children.set(id, { fence, gone, kill })
  send({ type: 'spawned', id, pid: child.pid })
  const how = await gone
  signalGroup(child.pid, 'SIGKILL')
  children.delete(id)
  return how
}

function killAll(which: 'all' | 'fenced'): void {
  for (const child of children.values()) if (which === 'all' || child.fence) child.kill('SIGKILL')
}

process.on('message', async (message: ToWatchdog) => {
  if (message.type === 'spawn') {
    const how = await run(message.id, message.program).catch(String)
    send({ type: 'exited', id: message.id, how })
  } else if (message.type === 'terminate') {
    const child = children.get(message.id)
    if (child !== undefined) await terminate(child, message.drainMs)
  } else {
    clearTimeout(fenceTimer)
    fenceAtMs = message.atMs
    const leftMs = fenceAtMs - monotonicMs()
    if (leftMs <= 0) killAll('fenced')
    else fenceTimer = setTimeout(killAll, leftMs, 'fenced').unref()
  }
})
for (const end of ['disconnect', 'exit']) process.once(end, () => killAll('all'))
// A service manager signals all processes at once. The parent decides how long its children may drain.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) {
  process.on(signal, () => {
    wasSignalled = true
  })
}
// So that a kill of everything called "node" leaves it to do its work.
process.title = 'holdfast-watchdog'
