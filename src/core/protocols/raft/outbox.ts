/**
 * Collects outputs. Each message declares whether it depends on the term and vote, or also on the log. `drain` turns that into
 * the ticket of the write that must be durable first.
 *
 * A ticket is the sequence number of a write. The host performs writes in order and reports the last durable ticket, which is
 * `disk.written`. In names, "ballot" means the term and the vote. A message waits according to its `needs`:
 *
 *   nothing   leaves at once. A leader's append does not wait for the leader's own disk.
 *   ballot    waits for `disk.ballotTicket`, the last write that changed the term or vote. Otherwise a member could grant a
 *             vote, crash, and vote again in the same term.
 *   log       acknowledges entries, and waits for the latest write. If those entries are durable already, it waits as `ballot`.
 */

import { isDiskStalled } from './disk-stall.ts'
import type { MemberId } from './log/entry.ts'
import { entriesBetween, lastIndexOf } from './log/log.ts'
import type { Message, MessageBody } from './message.ts'
import type { Outbox, RaftState, WriteDependency } from './state.ts'
import type { RaftOutputs, RaftWrite, Refusal } from './types.ts'

export function emptyOutbox(): Outbox {
  return {
    messages: [],
    reads: [],
    accepted: [],
    refused: [],
    ended: [],
    sendSnapshot: [],
    install: undefined,
  }
}

export function send(
  state: RaftState,
  to: MemberId,
  body: MessageBody,
  needs: WriteDependency = 'nothing',
  term: number = state.term,
): void {
  const message: Message = { from: state.settings.id, to, term, ...body }
  state.outbox.messages.push({ message, needs })
}

/** Merges consecutive successful append replies into one with the highest index and round. */
export function sendAccepted(state: RaftState, to: MemberId, index: number, round: number): void {
  const { messages } = state.outbox
  const last = messages[messages.length - 1]?.message
  let newest = { index, round }
  if (
    last?.kind === 'append-reply' &&
    last.accepted &&
    last.to === to &&
    last.term === state.term
  ) {
    newest = { index: Math.max(index, last.index), round: Math.max(round, last.round) }
    messages.pop()
  }
  const body = { kind: 'append-reply', accepted: true, hintIndex: 0, hintTerm: 0 } as const
  send(state, to, { ...body, ...newest }, 'log')
}

export function refuse(state: RaftState, id: string, reason: Refusal): void {
  state.outbox.refused.push({ id, reason })
}

const noOutputs: RaftOutputs = Object.freeze({
  write: undefined,
  send: [],
  sendAfter: [],
  committed: [],
  reads: [],
  accepted: [],
  refused: [],
  ended: [],
  sendSnapshot: [],
  install: undefined,
})

/** Empties the outbox. Cheap when there is nothing in it. */
export function drain(state: RaftState): RaftOutputs {
  const { outbox } = state
  // This must precede `sortMessages`, because it issues the ticket for which the messages of this step wait.
  const write = nextWrite(state)
  const committed = nextCommitted(state)
  if (write === undefined && committed.length === 0 && isEmpty(outbox)) return noOutputs
  const outputs: RaftOutputs = {
    write,
    ...sortMessages(state),
    committed,
    reads: outbox.reads.splice(0),
    accepted: outbox.accepted.splice(0),
    refused: outbox.refused.splice(0),
    ended: outbox.ended.splice(0),
    sendSnapshot: outbox.sendSnapshot.splice(0),
    install: outbox.install,
    lostEntries: outbox.lostEntries,
  }
  outbox.install = undefined
  outbox.lostEntries = undefined
  return outputs
}

function isEmpty(outbox: Outbox): boolean {
  return (
    outbox.messages.length === 0 &&
    outbox.reads.length === 0 &&
    outbox.accepted.length === 0 &&
    outbox.refused.length === 0 &&
    outbox.ended.length === 0 &&
    outbox.sendSnapshot.length === 0 &&
    outbox.install === undefined &&
    outbox.lostEntries === undefined
  )
}

function sortMessages(state: RaftState): Pick<RaftOutputs, 'send' | 'sendAfter'> {
  const { disk, log, outbox } = state
  const now: Message[] = []
  const after: { ticket: number; message: Message }[] = []
  for (const { message, needs } of outbox.messages) {
    const behind = message.kind === 'append-reply' && message.index > log.durable
    const writeSequence = needs === 'log' && behind ? disk.ticket : disk.ballotTicket
    if (needs === 'nothing' || writeSequence <= disk.written) now.push(message)
    // Replies would pile up behind a stalled write without limit. Raft asks again for a lost one.
    else if (!isDiskStalled(state)) after.push({ ticket: writeSequence, message })
  }
  outbox.messages.length = 0
  return { send: now, sendAfter: after }
}

/**
 * Gathers all changes since the last write into one, and issues its ticket. A new commit index alone is only a hint for a
 * faster restart, so it is written only when a heartbeat has set `commitDue`, and without a sync.
 */
function nextWrite(state: RaftState): RaftWrite | undefined {
  const { disk, log } = state
  const last = lastIndexOf(log)
  const grows = last > log.taken
  const sync = grows || disk.ballotDue || log.cutDue
  if (!sync && !(disk.commitDue && disk.commit < state.commit)) return undefined
  // The disk was idle, so the check for a stalled disk counts from this write.
  if (disk.written === disk.ticket) disk.checkAtMs = state.nowMs + state.settings.electionMs
  const writeSequence = ++disk.ticket
  const entries = grows ? entriesBetween(log, log.taken + 1, last) : []
  // The write voids all entries after `keepUntil`. While a snapshot is being installed the log takes no entries, but a vote
  // may reach the disk before or after the snapshot. The larger index is right in both cases, because it cuts nothing.
  const keepUntil = grows ? log.taken : Math.max(log.taken, state.installing?.index ?? 0)
  if (grows) log.taken = last
  if (disk.ballotDue) disk.ballotTicket = writeSequence
  log.writes.push({ ticket: writeSequence, lastIndex: log.taken })
  log.cutDue = false
  disk.ballotDue = false
  disk.commitDue = false
  disk.commit = state.commit
  const { term, vote, commit } = state
  return { ticket: writeSequence, term, vote, commit, keepUntil, entries, sync }
}

function nextCommitted(state: RaftState): RaftOutputs['committed'] {
  // While a snapshot is being put in place, the state behind the log is not to be touched.
  if (state.installing !== undefined) return []
  const upTo = Math.min(state.commit, state.log.durable)
  if (upTo <= state.emitted) return []
  const committed = entriesBetween(state.log, state.emitted + 1, upTo)
  state.emitted = upTo
  return committed
}
