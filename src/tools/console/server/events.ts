/**
 * Derives process and leader events from the differences between consecutive views.
 */
import type { ConsoleEvent, ProcessView, Snapshots } from './view.ts'

const eventsMax = 50

export interface EventLog {
  /** The newest first. */
  recent(): readonly ConsoleEvent[]
  updateProcesses(processes: readonly ProcessView[], nowMs: number): void
  updateLeaders(snapshots: Snapshots, nowMs: number): void
}

export function createEventLog(): EventLog {
  const events: ConsoleEvent[] = []
  let previous = new Map<string, ProcessView>()
  /** The time at which each process exited or was paused. */
  const since = new Map<string, number>()
  /** The largest token of each election. */
  const tokens = new Map<string, bigint>()
  let leader = { id: '', term: 0 }

  function add(event: ConsoleEvent): void {
    events.unshift(event)
    events.length = Math.min(events.length, eventsMax)
  }

  function compare(before: ProcessView, current: ProcessView, atMs: number): void {
    const { instance, state, lastExit: how = 'unknown' } = current
    const afterMs = atMs - (since.get(instance) ?? atMs)
    if (before.pid !== null && current.pid !== before.pid && state !== 'stopped') {
      since.set(instance, atMs)
      add({ atMs, kind: state === 'quarantined' ? 'quarantined' : 'ended', instance, how })
    } else if (current.paused !== before.paused && current.pid !== null) {
      if (current.paused) since.set(instance, atMs)
      add({
        atMs,
        kind: current.paused ? 'paused' : 'resumed',
        instance,
        ...(current.paused ? {} : { afterMs }),
      })
    } else if (state === 'ready' && before.state !== 'ready' && since.has(instance)) {
      add({ atMs, kind: 'returned', instance, afterMs })
    }
  }

  function updateElections(instance: string, locks: unknown, atMs: number): void {
    const held: readonly { name: string; token: string }[] = Object(locks).held ?? []
    for (const { name, token } of held) {
      if (!name.startsWith('election/')) continue
      const before = tokens.get(name)
      if (before !== undefined && BigInt(token) <= before) continue
      tokens.set(name, BigInt(token))
      const election = name.slice('election/'.length)
      if (before !== undefined) add({ atMs, kind: 'elected', instance, election })
    }
  }

  return {
    recent: () => events,
    updateProcesses(processes, nowMs) {
      for (const current of processes) {
        const before = previous.get(current.instance)
        if (before !== undefined) compare(before, current, nowMs)
      }
      previous = new Map(processes.map((current) => [current.instance, current]))
      for (const instance of since.keys()) if (!previous.has(instance)) since.delete(instance)
    },
    updateLeaders(snapshots, nowMs) {
      for (const [instance, sections] of Object.entries(snapshots)) {
        updateElections(instance, sections.locks, nowMs)
        for (const [section, part] of Object.entries(sections)) {
          if (!section.startsWith('raft/')) continue
          const { id, role, term } = part as { id?: string; role?: string; term?: number }
          if (role !== 'leader' || id === undefined || term === undefined) continue
          if (term <= leader.term) continue
          // The first leader was elected before the console started watching.
          if (leader.term > 0) add({ atMs: nowMs, kind: 'elected', instance: id, term })
          leader = { id, term }
        }
      }
    },
  }
}
