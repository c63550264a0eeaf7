/**
 * The lifecycle of one supervised process. It goes from `starting` to `ready`. After an exit it waits out a restart backoff as
 * `resting`, or as `quarantined` in a crash loop, and starts again.
 */

import { terminate } from '../../../core/runtime/nodejs/processes/signals.ts'
import { createRestartBackoff } from '../../../features/workloads/agent/restart-backoff.ts'
import { type ChildIpc, spawnChild } from './child-ipc.ts'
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
  onChange(): void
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

export function createInstance(options: InstanceOptions): Instance {
  const { service, name, entry, drivers, dataFolder, log, onChange } = options
  const backoff = createRestartBackoff()
  let child: ChildIpc | undefined
  let state: InstanceState = 'stopped'
  let restarts = 0
  let startedAtMs = 0
  let httpAddress: string | undefined
  let lastExit: string | undefined
  let restartTimer: NodeJS.Timeout | undefined
  let onPurpose = false
  let paused = false
  let last: { readonly atMs?: number; readonly sections: Sections } = { sections: {} }

  function setState(next: InstanceState): void {
    state = next
    onChange()
  }

  function start(): void {
    startedAtMs = Date.now()
    onPurpose = false
    paused = false
    child = spawnChild({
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
      onReady(address) {
        httpAddress = address
        if (state !== 'starting') return
        if (restarts > 0) log(`${name} is back`)
        setState('ready')
      },
      onExit,
    })
    setState('starting')
  }

  const onExit = (reason: string): void => {
    child = undefined
    paused = false
    httpAddress = undefined
    lastExit = reason
    if (state === 'stopping') {
      if (reason !== 'exit 0') log(`${name} did not shut down gracefully (${reason})`)
      setState('stopped')
      return
    }
    const now = Date.now()
    const restart = backoff.onExit({ atMs: now, livedMs: now - startedAtMs, onPurpose })
    const end = reason === 'exit 0' ? 'ended by itself, and is restarted' : `died (${reason})`
    log(`${name} ${end}${restart.quarantined ? ' again and again: quarantined' : ''}`)
    restartTimer = setTimeout(() => {
      restarts += 1
      start()
    }, restart.pauseMs)
    setState(restart.quarantined ? 'quarantined' : 'resting')
  }

  async function stop(drainMs: number): Promise<void> {
    clearTimeout(restartTimer)
    const current = child
    if (current === undefined) {
      setState('stopped')
      return
    }
    setState('stopping')
    await terminate(current, drainMs)
  }

  const status = (): InstanceStatus => {
    const pid = child?.pid ?? null
    const fields = { instance: name, service, pid, state, restarts, paused }
    return { ...fields, httpAddress, startedAtMs, lastExit, answeredAtMs: last.atMs }
  }
  const signal = (signalName: NodeJS.Signals): boolean => {
    if (child === undefined) return false
    if (signalName === 'SIGKILL') onPurpose = true
    if (!child.kill(signalName)) return false
    if (signalName === 'SIGSTOP' || signalName === 'SIGCONT') {
      paused = signalName === 'SIGSTOP'
      onChange()
    }
    return true
  }
  const snapshots = async (timeoutMs: number): Promise<Sections> => {
    const sections = state === 'ready' ? await child?.snapshots(timeoutMs) : undefined
    if (sections !== undefined) last = { atMs: Date.now(), sections }
    return last.sections
  }
  const command: Instance['command'] = async (request) => child?.command(request)
  return { start, stop, status, signal, snapshots, command }
}
