/**
 * Derives process and leader events from the differences between consecutive views.
 */
import type { ConsoleEvent, ProcessView, Snapshots } from './view.ts'

const eventsMax = 50

export interface EventLog {
  /** The newest first. */
  recent(): readonly ConsoleEvent[]
  seeProcesses(processes: readonly ProcessView[], nowMs: number): void
  seeLeaders(snapshots: Snapshots, nowMs: number): void
}

export function eventLog(): EventLog {
  const events: ConsoleEvent[] = []
  let known = new Map<string, ProcessView>()
  /** The time at which each process exited or was paused. */
  const since = new Map<string, number>()
  /** The largest token of each election. */
  const tokens = new Map<string, bigint>()
  let leader = { id: '', term: 0 }

  function add(event: ConsoleEvent): void {
    events.unshift(event)
    events.length = Math.min(events.length, eventsMax)
  }

  function see(before: ProcessView, now: ProcessView, atMs: number): void {
    const { instance, state, lastExit: how = 'unknown' } = now
    const afterMs = atMs - (since.get(instance) ?? atMs)
    if (before.pid !== null && now.pid !== before.pid && state !== 'stopped') {
      since.set(instance, atMs)
      add({ atMs, kind: state === 'quarantined' ? 'quarantined' : 'ended', instance, how })
    } else if (now.paused !== before.paused && now.pid !== null) {
      if (now.paused) since.set(instance, atMs)
      add({
        atMs,
        kind: now.paused ? 'paused' : 'resumed',
        instance,
        ...(now.paused ? {} : { afterMs }),
      })
    } else if (state === 'ready' && before.state !== 'ready' && since.has(instance)) {
      add({ atMs, kind: 'returned', instance, afterMs })
    }
  }

  function seeElections(instance: string, locks: unknown, atMs: number): void {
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
    seeProcesses(processes, nowMs) {
      for (const now of processes) {
        const before = known.get(now.instance)
        if (before !== undefined) see(before, now, nowMs)
      }
      known = new Map(processes.map((now) => [now.instance, now]))
      for (const instance of since.keys()) if (!known.has(instance)) since.delete(instance)
    },
    seeLeaders(snapshots, nowMs) {
      for (const [instance, sections] of Object.entries(snapshots)) {
        seeElections(instance, sections.locks, nowMs)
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
