/**
 * The scheduler runs one event at a time, which is the only concurrency in a simulation. It owns virtual time and tracks which
 * process's event is running.
 */
import { createEventQueue, type SimulatedEvent } from './event-queue.ts'
import type { ExitKind, Incarnation } from './machines/incarnation.ts'
import { mix } from './seeded-random.ts'
import type { Trace } from './timeline/trace.ts'

export interface Scheduler {
  /** Virtual microseconds since the world began. */
  nowUs(): number
  /** Schedules `run` after `delayUs`. It is dropped if the owner dies, and postponed by a pause. */
  after(
    owner: Incarnation,
    delayUs: number,
    kind: string,
    run: () => void,
    digest?: number,
  ): SimulatedEvent
  cancel(event: SimulatedEvent): void
  /** Ends a pause early, which makes the postponed events due. */
  resume(owner: Incarnation): void
  /** Ends an incarnation: drops its events and runs the kernel's cleanup. */
  end(owner: Incarnation, exitKind: ExitKind): void
  /** The owner of the running event or, between events, of the last one. */
  current(): Incarnation | undefined
  /** Runs the next event. @returns `false` if nothing is left to happen. */
  runNext(): boolean
  eventCount(): number
}

export function createScheduler(
  trace: Trace,
  onError: (owner: Incarnation, error: unknown) => void,
): Scheduler {
  const queue = createEventQueue()
  let nowUs = 0
  /** About how many events in the queue will never run. They are skipped when due, because removal from a heap is slow. */
  let dead = 0
  let count = 0
  let current: Incarnation | undefined

  const isDead = (event: SimulatedEvent): boolean => event.run === undefined || !event.owner.alive

  // Purges the queue when cancelled events and those of dead processes fill half of it.
  function addDeadEvents(events: number): void {
    dead += events
    if (dead < 1_024 || dead * 2 < queue.size()) return
    queue.purge(isDead)
    dead = 0
  }

  /** Postpones an event of a paused process to the end of its pause. */
  function defer(event: SimulatedEvent, owner: Incarnation): void {
    event.deferred = true
    event.atUs = owner.pausedUntilUs
    event.tie = owner.deferred++ // small ties come first and in the order in which they were due
    queue.push(event)
  }

  return {
    nowUs: () => nowUs,
    after(owner, delayUs, kind, run, digest = 0) {
      // Orders events of one instant. It depends on the seed and the owner alone, so other processes do not shift it.
      const tie = mix(owner.key, owner.scheduled++)
      const event = { atUs: nowUs + delayUs, tie, owner, kind, digest, run, deferred: false }
      if (!owner.alive) return event
      owner.waiting++
      queue.push(event)
      return event
    },
    cancel(event) {
      if (event.run === undefined) return
      event.run = undefined
      if (!event.owner.alive) return
      event.owner.waiting--
      addDeadEvents(1)
    },
    resume(owner) {
      if (owner.pausedUntilUs <= nowUs) return
      owner.pausedUntilUs = nowUs
      const postponed: SimulatedEvent[] = []
      queue.purge((event) => {
        const due = event.owner === owner && event.deferred && !isDead(event)
        if (due) postponed.push(event)
        return due || isDead(event)
      })
      dead = 0
      for (const event of postponed) {
        event.atUs = nowUs
        queue.push(event)
      }
    },
    end(owner, exitKind) {
      if (!owner.alive) return
      owner.alive = false
      addDeadEvents(owner.waiting)
      for (const cleanup of owner.endings) cleanup(exitKind)
      owner.endings.clear()
    },
    current: () => current,
    runNext() {
      for (;;) {
        const event = queue.pop()
        if (event === undefined) return false
        const { owner, run } = event
        if (run === undefined || !owner.alive) {
          if (dead > 0) dead--
          continue
        }
        nowUs = event.atUs
        if (owner.pausedUntilUs > nowUs) {
          defer(event, owner)
          continue
        }
        event.run = undefined
        owner.waiting--
        if (!event.deferred) owner.deferred = 0
        count++
        current = owner
        trace.event(nowUs, owner.name, owner.key, event.kind, event.digest)
        try {
          run()
        } catch (error) {
          onError(owner, error)
        }
        return true
      }
    },
    eventCount: () => count,
  }
}
