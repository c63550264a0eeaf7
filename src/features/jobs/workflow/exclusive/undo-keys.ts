/**
 * Decides which keys a run must take and release before its next compensation. It does no I/O.
 *
 * A compensation needs the keys of all sections around its call. The run takes them one at a time, the outermost first, as its
 * function did. While it waits for one, any further key that it holds could cause a deadlock that the function did not have.
 */
import type { Call } from '../replay/call.ts'
import type { Replay } from '../replay/replay.ts'
import { keyOf } from './key-store.ts'
import { type Section, withOuter } from './sections.ts'
import type { Ticket } from './tickets.ts'

export interface UndoKeysPlan {
  readonly toRelease: readonly Ticket[]
  readonly toRequest: Section | undefined
  /** The run lacks a key that the compensation needs. */
  readonly mustWait: boolean
}

/** @param calls those that are left to compensate, the next one last. */
export function planUndoKeys(replay: Replay, calls: readonly Call[]): UndoKeysPlan {
  const open = [...replay.history.tickets.open.values()]
  const needed = new Set<Ticket>()
  for (const section of listNeededSections(calls.at(-1))) {
    const matching = open.filter((ticket) => isSufficient(ticket, section))
    const ticket = matching.find(({ state }) => state === 'granted') ?? matching[0]
    if (ticket !== undefined) needed.add(ticket)
    if (ticket?.state === 'granted') continue
    // With another ticket for the same key, the run would queue behind itself.
    const isKept = (other: Ticket): boolean =>
      needed.has(other) ||
      (keyOf(other) !== section.terms.key && guardsUnfinishedWork(replay, other, calls))
    return {
      toRelease: open.filter((other) => !isKept(other)),
      toRequest: ticket === undefined ? section : undefined,
      mustWait: true,
    }
  }
  const toRelease = open.filter((ticket) => ticket.undo && !needed.has(ticket))
  return { toRelease, toRequest: undefined, mustWait: false }
}

/** Outermost first, and one for each key. A key repeats if a branch that outlives its section has taken it again. */
function listNeededSections(call: Call | undefined): Iterable<Section> {
  const byKey = new Map<string, Section>()
  for (const section of [...withOuter(call?.section)].reverse()) {
    const { key, permits } = section.terms
    if (permits < (byKey.get(key)?.terms.permits ?? Infinity)) byKey.set(key, section)
  }
  return byKey.values()
}

/** The ticket of another section will do, if it admits no more runs. */
function isSufficient(ticket: Ticket, { terms }: Section): boolean {
  const isLive =
    ticket.state === 'granted' || (ticket.state === 'requested' && ticket.undo === true)
  return isLive && keyOf(ticket) === terms.key && ticket.permits <= terms.permits
}

/** Whether the ticket is that of an interrupted section, whose partial work no other run may see before it is cleaned up. */
function guardsUnfinishedWork(replay: Replay, ticket: Ticket, calls: readonly Call[]): boolean {
  const section = replay.sections.byCall.get(ticket.call)
  if (section === undefined || ticket.undo) return false
  const isCancelled = replay.stop !== undefined && replay.stop.error === undefined
  if (isCancelled && section.hasCancelHandler) return true
  return calls.some((call) => [...withOuter(call.section)].includes(section))
}
