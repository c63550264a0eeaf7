/**
 * Compares this member's digests with those of the others. A result counts once a majority has computed the same. A member
 * stops only if a majority agrees on something else, so one that diverges cannot stop the others.
 *
 * A member that has no digest for the position counts as agreeing.
 */
import {
  ClosedError,
  ConfigurationError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { settledWithin, sleep } from '../../../../core/runtime/sleep.ts'
import type { DigestFile } from './digest-file.ts'
import { type Checkpoint, findDifference } from './digests.ts'
import type { LogOptions, ReplicatedLog } from './log.ts'

export interface Verifier {
  /**
   * Resolves when a majority agrees with all that this member has applied so far.
   * @throws {UnavailableError} none did in time. @throws {ConfigurationError} this member has diverged.
   */
  confirm(): Promise<void>
  /** Returns this member's checkpoints at the positions of another member's. */
  compare(theirs: readonly Checkpoint[]): Promise<readonly Checkpoint[]>
  /** Resolves if this member has diverged. */
  readonly diverged: Promise<Error>
  /** Call it after the log has stopped. */
  close(): Promise<void>
}

type Verdict =
  | { readonly kind: 'agreed' }
  | {
      readonly kind: 'outvoted'
      readonly by: readonly string[]
      readonly theirs: readonly Checkpoint[]
    }
  | { readonly kind: 'undecided'; readonly differing: readonly string[] }

/** For a member that serves no calls. */
const checkEveryMs = 1_000
const retryMs = 100
/** A slow disk must not delay results that are durable in the log already. */
const storeWaitMs = 100

export function createVerifier(
  options: LogOptions,
  log: ReplicatedLog,
  file: DigestFile,
): Verifier {
  const { node, replica, subject, timeoutMs } = options
  const { clock, timers } = node.runtime
  const { digests } = replica
  const disputes = trackOutage(node, { task: `comparing the members of ${subject}` })
  /** A majority agrees with the first so many entries. */
  let confirmed = 0
  /** The position at which a difference from another member last started a check, so that it starts only one. */
  let suspectedAt = 0
  let isClosed = false
  let timer: Timer | undefined
  const { promise: diverged, resolve: stop } = Promise.withResolvers<Error>()

  /**
   * Polls the others until the entries that are applied now are confirmed. It polls at least once, whatever `withinMs`
   * is.
   */
  async function confirm(withinMs: number): Promise<void> {
    const { applied } = replica
    const own = digests.latest()
    const untilMs = clock.monotonicMs() + withinMs
    while (replica.failure === undefined && confirmed < applied) {
      if (isClosed) throw new ClosedError(`${subject} was stopped`)
      const verdict = await poll(options, log.status().members, own)
      if (replica.failure !== undefined) break
      if (verdict.kind === 'agreed') {
        disputes.recovered()
        await settledWithin(timers, storeWaitMs, file.store(own))
        confirmed = Math.max(confirmed, applied)
      } else if (verdict.kind === 'outvoted') {
        // With the group's digests in its file, the member starts again only with code that reproduces them.
        void file.store(verdict.theirs, { replaces: true })
        replica.failure = divergedError(subject, verdict.by, applied)
        stop(replica.failure)
      } else {
        const error = undecidedError(subject, verdict.differing)
        if (verdict.differing.length > 0) disputes.failed(error)
        if (clock.monotonicMs() >= untilMs) throw error
        await sleep(timers, retryMs, { background: true })
      }
    }
    if (replica.failure !== undefined) throw replica.failure
  }

  /** `confirm` reports a difference, and the protocol a missing majority. */
  const check = (): Promise<void> => confirm(0).catch(() => {})

  function scheduleCheck(): void {
    if (isClosed) return
    timer = timers.schedule(checkEveryMs, () => void check().then(scheduleCheck), {
      background: true,
    })
  }
  scheduleCheck()

  return {
    diverged,
    confirm: () => confirm(timeoutMs),
    async compare(theirs) {
      const applied = theirs.at(-1)?.applied ?? 0
      if (replica.applied < applied) await log.barrier()
      if (replica.failure !== undefined) throw replica.failure
      const own = theirs.flatMap((checkpoint) => digests.at(checkpoint.applied) ?? [])
      if (findDifference(own, theirs) === undefined) void file.store(own)
      else if (suspectedAt < replica.applied) {
        suspectedAt = replica.applied
        void check()
      }
      return own
    },
    close() {
      isClosed = true
      timer?.cancel()
      // After a clean stop, the next start compares the whole state, whatever its size.
      if (replica.failure === undefined && file.checkpoints().at(-1)?.applied === replica.applied)
        void file.store([digests.complete()])
      return file.close()
    },
  }
}

/** Asks all other members once, and resolves as soon as the verdict is certain. */
function poll(
  { peers, groupId, electionMs }: LogOptions,
  members: readonly string[],
  own: readonly Checkpoint[],
): Promise<Verdict> {
  const majority = Math.floor(members.length / 2) + 1
  const others = members.filter((member) => member !== peers.self.process)
  const differing = new Map<string, readonly Checkpoint[]>()
  let agreeing = members.length - others.length
  return new Promise((resolve) => {
    async function ask(member: string): Promise<void> {
      const response = await peers.compare(member, own, Math.max(1_000, electionMs))
      if (response?.groupId !== groupId || !response.isRunning) return
      const { checkpoints: theirs = [] } = response
      if (findDifference(own, theirs) === undefined) agreeing += 1
      else differing.set(member, theirs)
      if (agreeing >= majority) return resolve({ kind: 'agreed' })
      if (!differing.has(member)) return
      const alike = [...differing].filter(([, other]) => !findDifference(theirs, other))
      const by = alike.map(([name]) => name)
      if (by.length >= majority) resolve({ kind: 'outvoted', by, theirs })
    }
    if (agreeing >= majority) resolve({ kind: 'agreed' })
    void Promise.all(others.map(ask)).then(() =>
      resolve({ kind: 'undecided', differing: [...differing.keys()] }),
    )
  })
}

function divergedError(subject: string, others: readonly string[], applied: number): Error {
  return new ConfigurationError(
    `this member of ${subject} has diverged: after ${applied} entries its state or results differ from those of ${others.toSorted().join(', ')}. Start it with the same apply as theirs, which must be deterministic. If it stops again, replace it with changeMembers`,
    { details: { applied, diverged: true } },
  )
}

function undecidedError(subject: string, differing: readonly string[]): Error {
  return new UnavailableError(
    differing.length === 0
      ? `no majority of the members of ${subject} has confirmed this member's results`
      : `the state or results of ${subject} differ between this member and ${differing.join(', ')}, and no majority agrees; start all members with the same deterministic apply`,
  )
}
