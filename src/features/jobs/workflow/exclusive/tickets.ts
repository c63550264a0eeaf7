/**
 * A run's requests for the keys of `flow.exclusive`, as its journal has them.
 */

/** Stored format. Release 0.6 does not know this type, and so leaves the run to a newer process. */
export type TicketEntry = { readonly type: 'ticket'; readonly ticket: string } & (
  | ({ readonly event: 'requested' } & TicketTerms)
  | { readonly event: 'granted' | 'refused' | 'released' }
)

interface TicketTerms {
  /** The key of the flow call. */
  readonly call: string
  readonly permits: number
  readonly atMs: number
  /** When `waitMs` is over. */
  readonly dueAtMs?: number
  /** The key is requested again, for a compensation. */
  readonly undo?: true
}

export interface Ticket extends TicketTerms {
  readonly id: string
  /** `void`: the run has ended since the request, so the key may have gone to another. */
  state: 'requested' | 'granted' | 'refused' | 'void'
  /** The position of the entry that has set `state`. */
  changedAt: number
}

/** A worker that takes over an interrupted run repeats this many releases. The arbiter finds any others later. */
const repeatedMax = 100

export class Tickets {
  /** Those that are not released, by their ids. */
  readonly open: Map<string, Ticket> = new Map()
  /** The same, by the keys of their calls. */
  readonly byCall: Map<string, Ticket> = new Map()
  readonly lastReleased: Ticket[] = []

  /** The ticket with which the run waits for the key of its next compensation. */
  get awaitedForUndo(): Ticket | undefined {
    return this.open.values().find(({ undo, state }) => undo && state === 'requested')
  }

  /** The run has begun to compensate, although no compensation may have an entry yet. */
  get hasUndo(): boolean {
    return this.open.values().some(({ undo, state }) => undo && state !== 'void')
  }

  /** An answer can arrive after its ticket was released, or in a later pass, and then has no effect. */
  apply(entry: TicketEntry, at: number): void {
    if (entry.event === 'requested') {
      const ticket: Ticket = { ...entry, id: entry.ticket, state: 'requested', changedAt: at }
      this.open.set(ticket.id, ticket)
      this.byCall.set(ticket.call, ticket)
      return
    }
    const ticket = this.open.get(entry.ticket)
    if (ticket === undefined) return
    if (entry.event === 'released') {
      this.open.delete(ticket.id)
      this.byCall.delete(ticket.call)
      this.lastReleased.push(ticket)
      if (this.lastReleased.length > repeatedMax) this.lastReleased.shift()
    } else if (ticket.state === 'requested') {
      ticket.state = entry.event
      ticket.changedAt = at
    }
  }

  onResumed(): void {
    for (const ticket of this.open.values()) ticket.state = 'void'
  }

  /** The copied tickets belong to the original. */
  onForked(): void {
    this.open.clear()
    this.byCall.clear()
    this.lastReleased.length = 0
  }
}
