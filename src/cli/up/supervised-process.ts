/**
 * The lifecycle of one supervised process. It goes from `starting` to `ready`. After an exit it waits out a restart backoff as
 * `resting`, or as `quarantined` in a crash loop, and starts again.
 */
import { createRestartBackoff } from '../../compute/agent/restart-backoff.ts'
import { terminate } from '../../runtime/nodejs/processes/signals.ts'
import { type ChildIpc, childIpc } from './child-ipc.ts'
import type { DriverNames } from './driver-names.ts'
import type { Sections } from './ipc-messages.ts'

export type InstanceState =
  | 'starting'
  | 'ready'
  | 'resting'
  | 'quarantined'
  | 'stopping'
  | 'stopped'

export interface InstanceOptions {
  readonly service: string
  readonly name: string
  readonly entry: string
  readonly drivers: DriverNames
  readonly dataFolder: string
  log(line: string): void
  readonly output?: ((instance: string, line: string) => void) | undefined
  changed(): void
}

export interface InstanceStatus {
  readonly instance: string
  readonly service: string
  readonly pid: number | null
  readonly state: InstanceState
  readonly restarts: number
  readonly httpAddress: string | undefined
  /** Wall time of the last start. */
  readonly startedAtMs: number
  readonly lastExit: string | undefined
  /** Whether it was sent SIGSTOP and no SIGCONT since. */
  readonly paused: boolean
  /** The wall time of its last snapshot, if there was one. */
  readonly answeredAtMs: number | undefined
}

export interface Instance {
  status(): InstanceStatus
  start(): void
  /** Sends a signal to the process, if it lives. @returns `false` if there is none. */
  signal(name: NodeJS.Signals): boolean
  /** Sends SIGTERM, and SIGKILL after `drainMs`. Resolves when the process has exited. It is not restarted. */
  stop(drainMs: number): Promise<void>
  /** Returns fresh snapshots, or the previous ones if the process does not respond within `timeoutMs`. */
  snapshots(timeoutMs: number): Promise<Sections>
  readonly command: ChildIpc['command']
}

export function supervisedInstance(options: InstanceOptions): Instance {
  const { service, name, entry, drivers, dataFolder, log, changed } = options
  const rests = createRestartBackoff()
  let child: ChildIpc | undefined
  let state: InstanceState = 'stopped'
  let restarts = 0
  let startedAtMs = 0
  let httpAddress: string | undefined
  let lastExit: string | undefined
  let restTimer: NodeJS.Timeout | undefined
  let onPurpose = false
  let paused = false
  let last: { readonly atMs?: number; readonly sections: Sections } = { sections: {} }

  function become(next: InstanceState): void {
    state = next
    changed()
  }

  function start(): void {
    startedAtMs = Date.now()
    onPurpose = false
    paused = false
    child = childIpc({
      entry,
      environment: {
        HOLDFAST_INSTANCE: name,
        HOLDFAST_SERVICE: service,
        HOLDFAST_DATA: dataFolder,
        HOLDFAST_LEASES: drivers.leases,
        HOLDFAST_REGISTRY: drivers.registry,
        HOLDFAST_RECORDS: drivers.records,
        HOLDFAST_QUEUES: drivers.queues,
        HOLDFAST_OTHERWISE: drivers.otherwise,
      },
      log(line) {
        log(`${name}: ${line}`)
        options.output?.(name, line)
      },
      ready(address) {
        httpAddress = address
        if (state !== 'starting') return
        if (restarts > 0) log(`${name} is back`)
        become('ready')
      },
      died,
    })
    become('starting')
  }

  const died = (how: string): void => {
    child = undefined
    paused = false
    httpAddress = undefined
    lastExit = how
    if (state === 'stopping') {
      if (how !== 'exit 0') log(`${name} did not shut down gracefully (${how})`)
      become('stopped')
      return
    }
    const now = Date.now()
    const rest = rests.onExit({ atMs: now, livedMs: now - startedAtMs, onPurpose })
    const end = how === 'exit 0' ? 'ended by itself, and is restarted' : `died (${how})`
    log(`${name} ${end}${rest.quarantined ? ' again and again: quarantined' : ''}`)
    restTimer = setTimeout(() => {
      restarts += 1
      start()
    }, rest.pauseMs)
    become(rest.quarantined ? 'quarantined' : 'resting')
  }

  async function stop(drainMs: number): Promise<void> {
    clearTimeout(restTimer)
    const leaving = child
    if (leaving === undefined) {
      become('stopped')
      return
    }
    become('stopping')
    await terminate(leaving, drainMs)
  }

  const status = (): InstanceStatus => {
    const pid = child?.pid ?? null
    const seen = { instance: name, service, pid, state, restarts, paused }
    return { ...seen, httpAddress, startedAtMs, lastExit, answeredAtMs: last.atMs }
  }
  const signal = (which: NodeJS.Signals): boolean => {
    if (child === undefined) return false
    if (which === 'SIGKILL') onPurpose = true
    if (!child.kill(which)) return false
    if (which === 'SIGSTOP' || which === 'SIGCONT') {
      paused = which === 'SIGSTOP'
      changed()
    }
    return true
  }
  const snapshots = async (timeoutMs: number): Promise<Sections> => {
    const answer = state === 'ready' ? await child?.snapshots(timeoutMs) : undefined
    if (answer !== undefined) last = { atMs: Date.now(), sections: answer }
    return last.sections
  }
  const command: Instance['command'] = async (request) => child?.command(request)
  return { start, stop, status, signal, snapshots, command }
}
