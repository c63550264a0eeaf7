/**
 * Restores a member from its stored state.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { resetElectionTimer } from './election.ts'
import { type Log, lastIndexOf } from './log/log.ts'
import { emptyOutbox } from './outbox.ts'
import { seedRandom } from './seeded-random.ts'
import { resolveSettings } from './settings.ts'
import type { PlacedConfiguration, RaftState } from './state.ts'
import type { RaftOptions, RestoredState } from './types.ts'

/**
 * Creates the state of a new or restarted member. `nowMs` is the host's monotonic clock.
 * @throws {InvalidArgumentError} An option is out of range, or the restored state is invalid.
 */
export function raft(options: RaftOptions, restored: RestoredState, nowMs: number): RaftState {
  const settings = resolveSettings(options)
  const log = restoredLog(restored)
  const last = lastIndexOf(log)
  const state: RaftState = {
    settings,
    nowMs,
    chance: seedRandom(options.seed),
    term: restored.term,
    vote: restored.vote,
    role: 'follower',
    leader: undefined,
    log,
    commit: Math.max(log.snapshot.index, Math.min(restored.commit, last)),
    emitted: log.snapshot.index,
    configurations: restoredConfigurations(restored),
    electionAtMs: 0,
    // Before the restart it may have answered a leader that counts on it still.
    stickyUntilMs: restored.term === 0 ? -Infinity : nowMs + settings.electionMs,
    votes: new Map(),
    handedOver: false,
    lead: undefined,
    transfer: undefined,
    forwarded: new Map(),
    asked: new Map(),
    installing: undefined,
    disk: {
      ticket: 0,
      written: 0,
      ballotTicket: 0,
      ballotDue: false,
      commit: restored.commit,
      commitDue: false,
      checkAtMs: Infinity,
      missedChecks: 0,
    },
    outbox: emptyOutbox(),
  }
  resetElectionTimer(state)
  return state
}

function restoredLog({ snapshot, entries, term }: RestoredState): Log {
  entries.forEach((entry, at) => {
    if (entry.index === snapshot.index + 1 + at && entry.term <= term) return
    throw new InvalidArgumentError(`restored entry ${entry.index} is out of place`)
  })
  const last = snapshot.index + entries.length
  return {
    baseIndex: snapshot.index,
    baseTerm: snapshot.term,
    entries: [...entries],
    snapshot,
    durable: last,
    taken: last,
    cutDue: false,
    cuts: 0,
    writes: [],
  }
}

function restoredConfigurations({ snapshot, entries }: RestoredState): PlacedConfiguration[] {
  const { index, configuration } = snapshot
  const placed = [{ index, configuration }]
  for (const entry of entries) if (entry.kind === 'configuration') placed.push(entry)
  return placed.map((entry) => ({ index: entry.index, configuration: entry.configuration }))
}
