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
  'starting' | 'ready' | 'resting' | 'quarantined' | 'stopping' | 'stopped'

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

export class Instance {
  readonly #options: InstanceOptions
  readonly #backoff = createRestartBackoff()
  #state: InstanceState = 'stopped'
  /** Present in the states `starting`, `ready` and `stopping`. */
  #child: ChildIpc | undefined
  /** Pending in the states `resting` and `quarantined`. */
  #restartTimer: NodeJS.Timeout | undefined
  #restarts = 0
  #startedAtMs = 0
  #httpAddress: string | undefined
  #lastExit: string | undefined
  /** An operator has killed the current process, which is no sign of a crash loop. */
  #wasKilledOnPurpose = false
  #isPaused = false
  #lastSnapshots: { readonly atMs?: number; readonly sections: Sections } = { sections: {} }

  constructor(options: InstanceOptions) {
    this.#options = options
  }

  status(): InstanceStatus {
    return {
      instance: this.#options.name,
      service: this.#options.service,
      pid: this.#child?.pid ?? null,
      state: this.#state,
      restarts: this.#restarts,
      paused: this.#isPaused,
      httpAddress: this.#httpAddress,
      startedAtMs: this.#startedAtMs,
      lastExit: this.#lastExit,
      answeredAtMs: this.#lastSnapshots.atMs,
    }
  }

  start(): void {
    const { service, name, entry, drivers, dataFolder, log, output } = this.#options
    this.#startedAtMs = Date.now()
    this.#wasKilledOnPurpose = false
    this.#isPaused = false
    this.#child = spawnChild({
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
        output?.(name, line)
      },
      onReady: (address) => this.#onReady(address),
      onExit: (reason) => this.#onExit(reason),
    })
    this.#setState('starting')
  }

  /** Sends SIGTERM, and SIGKILL after `drainMs`. Resolves when the process has exited. It is not restarted. */
  async stop(drainMs: number): Promise<void> {
    clearTimeout(this.#restartTimer)
    const child = this.#child
    if (child === undefined) return this.#setState('stopped')
    this.#setState('stopping')
    await terminate(child, drainMs)
  }

  /** Sends a signal to the process, if it lives. @returns `false` if there is none. */
  signal(name: NodeJS.Signals): boolean {
    if (this.#child === undefined) return false
    if (name === 'SIGKILL') this.#wasKilledOnPurpose = true
    const wasSent = this.#child.kill(name)
    if (wasSent && (name === 'SIGSTOP' || name === 'SIGCONT')) {
      this.#isPaused = name === 'SIGSTOP'
      this.#options.onChange()
    }
    return wasSent
  }

  /** Returns fresh snapshots, or the previous ones if the process does not respond within `timeoutMs`. */
  async snapshots(timeoutMs: number): Promise<Sections> {
    const sections = this.#state === 'ready' ? await this.#child?.snapshots(timeoutMs) : undefined
    if (sections !== undefined) this.#lastSnapshots = { atMs: Date.now(), sections }
    return this.#lastSnapshots.sections
  }

  async command(request: Parameters<ChildIpc['command']>[0]): ReturnType<ChildIpc['command']> {
    return this.#child?.command(request)
  }

  #setState(state: InstanceState): void {
    this.#state = state
    this.#options.onChange()
  }

  #onReady(address: string | undefined): void {
    const { name, log } = this.#options
    this.#httpAddress = address
    // A stop may have begun while the process was starting.
    if (this.#state !== 'starting') return
    if (this.#restarts > 0) log(`${name} is back`)
    this.#setState('ready')
  }

  #onExit(reason: string): void {
    const { name, log } = this.#options
    this.#child = undefined
    this.#isPaused = false
    this.#httpAddress = undefined
    this.#lastExit = reason
    if (this.#state === 'stopping') {
      if (reason !== 'exit 0') log(`${name} did not shut down gracefully (${reason})`)
      this.#setState('stopped')
      return
    }
    const atMs = Date.now()
    const livedMs = atMs - this.#startedAtMs
    const restart = this.#backoff.onExit({ atMs, livedMs, onPurpose: this.#wasKilledOnPurpose })
    const end = reason === 'exit 0' ? 'ended by itself, and is restarted' : `died (${reason})`
    log(`${name} ${end}${restart.quarantined ? ' again and again: quarantined' : ''}`)
    this.#restartTimer = setTimeout(() => {
      this.#restarts += 1
      this.start()
    }, restart.pauseMs)
    this.#setState(restart.quarantined ? 'quarantined' : 'resting')
  }
}
