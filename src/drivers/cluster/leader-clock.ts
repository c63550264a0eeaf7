/**
 * The cluster clock on the leader. A new leader commits `clock.lead`, and then advances the state machine's time by its own
 * monotonic clock. Only the leader stamps commands. `state-machine/state-machine.ts` explains why this can only lengthen
 * leases.
 *
 * Only committed time survives a change of leader. So while anything has a deadline, an idle leader commits `clock.tick` at
 * each expiry, and at least every `tickMs`. The next leader adds the time since it applied the last command, up to `tickMs`.
 * That command was stamped before it was applied, so the clock still never runs ahead. The rest of an election or an outage
 * is not counted, which leaves holders time to renew.
 *
 * On each member the clock is in one of three states. It is idle while the member does not lead. It is announcing from
 * the start of a term as leader until `clock.lead` has been applied. After that it is running: `base` is set, `stamp`
 * gives the time, and `alarm` schedules the ticks. A new term or the loss of the leadership clears `base`.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { RaftHost, RaftHostStatus } from '../../core/protocols/hosts/raft/types.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type ClockStamp, encodeCommand } from './state-machine/command.ts'
import type { ClusterMachine, Leadership } from './state-machine/state-machine.ts'

export interface LeaderClock {
  /** Returns `undefined` unless this member is the leader and has committed `clock.lead`. */
  stamp(): ClockStamp | undefined
  close(): void
}

export interface LeaderClockOptions {
  /** Where clients reach this member. */
  readonly door: string
  /** The longest time without a command while anything has a deadline. */
  readonly tickMs: number
}

/** Ties the cluster's time to this member's monotonic clock: it was `machineMs` at `monotonicMs`. */
interface ClockBase {
  readonly term: number
  readonly machineMs: number
  readonly monotonicMs: number
}

const proposeTimeoutMs = 5_000
const retryMs = 50

export function leaderClock(
  runtime: Runtime,
  host: RaftHost,
  machine: ClusterMachine,
  { door: endpoint, tickMs }: LeaderClockOptions,
): LeaderClock {
  const { clock, timers, tasks, random } = runtime
  const stopped = new AbortController()
  const { signal } = stopped
  /** The last term for which `announce` was started. */
  let announcedTerm = 0
  let base: ClockBase | undefined
  /** The timer for the next tick. `atMs` is in the cluster's time. */
  let alarm: { readonly timer: Timer; readonly atMs: number } | undefined
  /** Whether a tick is being proposed. The alarm is set again when that ends. */
  let ticking = false
  /** When the last command or snapshot was applied, by the monotonic clock. This member's own `clock.lead` is left out. */
  let appliedAtMs = clock.monotonicMs()

  let role = host.status().role
  let currentTerm = host.status().term

  const isLeaderIn = (term: number): boolean =>
    !signal.aborted && role === 'leader' && currentTerm === term

  /** Proposes `clock.lead` until it is applied or the term is over, and then starts the clock. */
  async function announce(term: number): Promise<void> {
    const clusterId = random.id('cluster-id')
    while (isLeaderIn(term)) {
      const wallMs = Math.floor(clock.wallMs())
      const leadership: Leadership = { term, id: host.id, door: endpoint, clusterId, wallMs }
      const command = encodeCommand({ call: 'clock.lead', with: [leadership] })
      try {
        await host.propose(command, { timeoutMs: proposeTimeoutMs, signal })
        if (!isLeaderIn(term) || machine.state.clockTerm !== term) return
        // The clock is read after the command was applied, because a late start is always safe.
        const monotonicMs = clock.monotonicMs()
        const isTimed = hasDeadlines(machine)
        const idleMs = isTimed ? Math.min(tickMs, Math.floor(monotonicMs - appliedAtMs)) : 0
        base = { term, machineMs: machine.state.timeMs + idleMs, monotonicMs }
        return isTimed ? tick() : undefined
      } catch (error) {
        if (!isHoldfastError(error)) throw error
        // No majority answers, which the Raft transport reports.
        await sleep(timers, retryMs, { signal, background: true }).catch(() => {})
      }
    }
  }

  function stamp(): ClockStamp | undefined {
    if (base === undefined || machine.state.clockTerm !== base.term || !isLeaderIn(base.term)) {
      return undefined
    }
    const { term } = base
    const monotonicMs = clock.monotonicMs()
    const nowMs = base.machineMs + Math.floor(monotonicMs - base.monotonicMs)
    const { timeMs } = machine.state
    if (nowMs >= timeMs) return { term, nowMs }
    // A restored backup has moved the time ahead. It would stand still until this clock caught up.
    base = { term, machineMs: timeMs, monotonicMs }
    return { term, nowMs: timeMs }
  }

  async function tick(): Promise<void> {
    const now = stamp()
    if (now === undefined || ticking) return
    ticking = true
    try {
      await host.propose(encodeCommand({ call: 'clock.tick', with: [], stamp: now }), {
        timeoutMs: proposeTimeoutMs,
        signal,
      })
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      // No majority answers, which the Raft transport reports.
      await sleep(timers, retryMs, { signal, background: true }).catch(() => {})
    } finally {
      ticking = false
      arm()
    }
  }

  const nextTickMs = (): number =>
    Math.min(machine.nextExpiryMs() ?? Number.POSITIVE_INFINITY, machine.state.timeMs + tickMs)

  /** Sets a timer for the next tick. A timer that fires early is set again. */
  function arm(): void {
    if (ticking) return
    const nextMs = nextTickMs()
    if (alarm !== undefined && alarm.atMs <= nextMs) return
    const now = stamp()
    if (now === undefined) return
    alarm?.timer.cancel()
    const timer = timers.schedule(Math.max(0, nextMs - now.nowMs) + 1, onAlarm, {
      background: true,
    })
    alarm = { timer, atMs: nextMs }
  }

  function onAlarm(): void {
    alarm = undefined
    const now = stamp()
    if (now === undefined) return
    if (nextTickMs() > now.nowMs) arm()
    else if (hasDeadlines(machine)) tasks.spawn('advance the cluster clock', tick)
  }

  function onApplied(): void {
    const isOwnAnnouncement = base === undefined && isLeaderIn(machine.state.clockTerm)
    if (!isOwnAnnouncement) appliedAtMs = clock.monotonicMs()
    arm()
  }

  function onStatus(status: RaftHostStatus): void {
    const { term } = status
    role = status.role
    currentTerm = term
    if (role !== 'leader') {
      base = undefined
      alarm?.timer.cancel()
      alarm = undefined
      return
    }
    if (term === announcedTerm) return
    announcedTerm = term
    base = undefined
    tasks.spawn('take over the cluster’s clock', () => announce(term))
  }

  const stopObserving = host.observe(onStatus)
  const stopArming = machine.observe(onApplied)
  onStatus(host.status())

  return {
    stamp,
    close() {
      stopped.abort()
      stopObserving()
      stopArming()
      alarm?.timer.cancel()
    },
  }
}

/** Client sessions and the ids of additions do not count, because keeping them longer does no harm. */
function hasDeadlines(machine: ClusterMachine): boolean {
  if (machine.nextExpiryMs() !== undefined) return true
  const { keyspaces, timeMs } = machine.state
  return [...keyspaces.from('')].some(([, { records }]) => records.hasDueAfter(timeMs))
}
