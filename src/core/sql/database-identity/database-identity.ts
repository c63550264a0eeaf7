/**
 * Checks that the user's transaction belongs to the node's database. Nobody would read a job or message in another one.
 *
 * The write reports its location, so the check costs no round trip. An unknown location makes the node read its own again, which
 * covers restarts and failovers. If the two still differ, the feature decides from what is stored there: a tenant's database may
 * have its own relay or workers.
 *
 * The check follows the write, which must not come after a commit or rollback that did not await it. A refusal undoes the write,
 * because the caller may still commit.
 */
import { hasErrorCode } from '../../errors/client-error.ts'
import { errorFields } from '../../errors/describe-error.ts'
import { ConfigurationError, isHoldfastError } from '../../errors/errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type {
  PartStatement,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../ports/transaction.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import {
  locationSql,
  secondLibraryError,
  sharesWritesSql,
  withoutServer,
} from '../../runtime/text/database-location.ts'
import { join } from '../join/join.ts'
import { textOf } from '../join/runner.ts'

export interface DatabaseIdentityOptions {
  /** Names the feature in warnings. */
  readonly subject: string
  /** The table that the feature writes to. */
  readonly table: string
  open(): Promise<DatabaseStore>
  /** The location of the node's database, if the driver has seen it already. */
  readonly location?: string | undefined
  /** Reads what `isServed` must know about the node's database. It must not wait for locks. */
  onRead?(database: DatabaseStore): Promise<void>
}

/** A write in the user's transaction. */
export interface LocatedWrite {
  readonly dialect: SqlDialect
  readonly location: string
  /** Whether a process reads this write, although it is not in the node's database at `own`. Default: none does. */
  isServed?(own: string): TransactionPart<boolean>
  /** Whether the database looks like the node's, if the locations prove nothing. Default: it does. */
  isPlausible?(): TransactionPart<boolean>
  /** Absent if the write does no harm. */
  undo?(): TransactionPart<void>
  refusal(): ConfigurationError
}

export interface DatabaseIdentity {
  /** The node's own location, as it was last read. */
  location(): string | undefined
  /** Reads the node's own location. Never rejects. */
  locate(): Promise<void>
  /** Whether `require` would accept a write at this location without a check. */
  accepts(location: string): boolean
  /** MySQL has no `RETURNING`. A write under this condition needs no `require`, if it has changed a row. */
  mysqlCondition(): PartStatement | undefined
  /**
   * @returns a promise only if the transaction is asynchronous.
   * @throws {ConfigurationError} the write is in another database, or `holdfast move` has moved the node's stores.
   */
  require(tx: Transaction, write: LocatedWrite): void | Promise<void>
}

interface Place {
  readonly location: string
  /** It is a replica or one of several primaries, so a location that differs only in its server proves nothing. */
  readonly sharesWrites: boolean
}

/** The node's connection may be waiting for the very transaction that is being checked, as behind a full pooler. */
const waitMs = { forLocation: 3_000, forMoveMark: 500 } as const
/** How long a decision about another location lasts, and how long no write waits after one has waited in vain. */
const rememberMs = 60_000
const locationsMax = 10_000

/** The statement names a table, so that a pool of shards sends it to the database of Holdfast's tables. */
export function* readLocation(dialect: SqlDialect): TransactionPart<string> {
  const select = `SELECT ${locationSql(dialect)} AS location`
  const named = `WITH holdfast_location AS (${select}) SELECT location FROM holdfast_location`
  const { rows } = yield { text: dialect === 'mysql' ? named : select, values: [] }
  return textOf(rows[0]?.location)
}

export function createDatabaseIdentity(
  node: HoldfastNode,
  { subject, table, open, location, onRead }: DatabaseIdentityOptions,
): DatabaseIdentity {
  const { clock, timers } = node.runtime
  let database: DatabaseStore | undefined
  /** Where the node's own database was at the last read. */
  let own: Place | undefined = location ? { location, sharesWrites: false } : undefined
  /** Set while the node's stores are refused because of a move. */
  let moved: unknown
  /** Reads of `own` run one after the other. This is the last in line, and resolves with whether it succeeded. */
  let reading = Promise.resolve(false)
  /**
   * The read that has not started yet. Writes share it, because only a read that starts after a write says anything about it.
   */
  let nextRead: Promise<boolean> | undefined
  /** Before this time, writes do not wait for a read, because a recent wait was in vain. */
  let waitsFromMs = 0
  /** Until when other locations are accepted. */
  const accepted = new Map<string, number>()
  /**
   * Locations that a read found to be another database after their write had stopped waiting. A later write there counts as
   * elsewhere even without a fresh read.
   */
  const others = new Set<string>()
  let warnsFromMs = 0
  if (own !== undefined) open().then(remember, () => {})

  function remember(opened: DatabaseStore): DatabaseStore {
    database = opened
    return opened
  }

  async function read(): Promise<boolean> {
    nextRead = undefined
    try {
      const store = remember(await open())
      const { dialect } = store
      const text = `SELECT ${locationSql(dialect, table)} AS location,
        CASE WHEN ${sharesWritesSql[dialect]} THEN 'yes' ELSE 'no' END AS shares`
      const [row] = (await store.run({ text, values: [], allowsDirtyRead: true })).rows
      await onRead?.(store)
      if (own?.location !== textOf(row?.location)) others.clear()
      own = { location: textOf(row?.location), sharesWrites: textOf(row?.shares) === 'yes' }
      moved = undefined
      return true
    } catch (error) {
      if (isMovedError(error)) moved = error
      else warn(error)
      return false
    }
  }

  function readAgain(): Promise<boolean> {
    nextRead ??= reading.then(read)
    reading = nextRead
    return nextRead
  }

  function warn(error: unknown): void {
    if (node.signal.aborted || clock.monotonicMs() < warnsFromMs) return
    warnsFromMs = clock.monotonicMs() + rememberMs
    node.observer.event('databaseUnverified', { subject, ...errorFields(error) })
  }

  const isAccepted = (found: string): boolean =>
    found === own?.location || (accepted.get(found) ?? 0) > clock.monotonicMs()
  const mayHaveMoved = (): boolean => moved !== undefined || database?.mayHaveMoved?.() === true

  /** @returns whether the read has succeeded in time. */
  async function waitForRead(limitMs: number): Promise<boolean> {
    let isRead: boolean | undefined
    const finished = readAgain().then((result) => {
      isRead = result
    })
    if (clock.monotonicMs() < waitsFromMs) return false
    await settledWithin(timers, limitMs, finished)
    if (isRead !== true && moved === undefined) waitsFromMs = clock.monotonicMs() + rememberMs
    return isRead === true
  }

  /** Reports a write that could not be compared in time, if it was elsewhere. */
  function compareLater(found: string): void {
    void reading.then((isRead) => {
      if (!isRead || own === undefined || own.location === found || mayBeReplicaOf(own, found))
        return
      if (others.size < locationsMax) others.add(found)
      accepted.delete(found)
      warn(new ConfigurationError('an earlier transaction belonged to another database'))
    })
  }

  /**
   * Accepts or refuses a write that the fast path of `require` has not accepted.
   * @param isCurrent `own` was read after the write.
   */
  function decide(tx: Transaction, write: LocatedWrite, isCurrent: boolean): void | Promise<void> {
    const found = write.location
    if (moved !== undefined) return refuse(tx, write, moved)
    if (isAccepted(found)) return
    const isCompared = isCurrent || others.has(found)
    const ownPlace = own
    const isElsewhere = isCompared && ownPlace !== undefined && !mayBeReplicaOf(ownPlace, found)

    function accept(): void {
      if (accepted.size >= locationsMax) accepted.clear()
      accepted.set(found, clock.monotonicMs() + rememberMs)
      if (!isCurrent && !isElsewhere) compareLater(found)
    }

    // A write that is elsewhere needs evidence in its favour. Any other is accepted unless the evidence is against it.
    const evidence = isElsewhere ? write.isServed?.(ownPlace.location) : write.isPlausible?.()
    if (evidence === undefined) return isElsewhere ? refuse(tx, write, write.refusal()) : accept()
    const onEvidenceFailed = (error: unknown): void | Promise<void> => {
      if (!hasErrorCode(error, mysqlAccessDenied)) throw error
      // The account may not read the evidence, so nothing shows that a process reads the write.
      if (isElsewhere) return refuse(tx, write, write.refusal())
      warn(error)
      accept()
    }
    // One part reads the evidence and undoes the write, because each joined part pays for a check of its transaction.
    let refusal: unknown
    function* weigh(isFine: TransactionPart<boolean>): TransactionPart<void> {
      if (yield* isFine) return accept()
      refusal = write.refusal()
      yield* undoAndThrow(write, refusal)
    }
    return runInTransaction(tx, weigh(evidence), (error) => {
      if (refusal !== undefined) throw refusal
      return onEvidenceFailed(error)
    })
  }

  /** Throws `refusal` even if the undo fails, because the caller needs the reason more than that failure. */
  function refuse(tx: Transaction, write: LocatedWrite, refusal: unknown): void | Promise<void> {
    return runInTransaction(tx, undoAndThrow(write, refusal), () => {
      throw refusal
    })
  }

  /** Stays synchronous if the transaction is, so that an error still reaches the caller before its commit. */
  function runInTransaction(
    tx: Transaction,
    part: TransactionPart<void>,
    onError: (error: unknown) => void | Promise<void>,
  ): void | Promise<void> {
    try {
      const running: unknown = join(tx, () => part, node.databaseSchema)
      if (running instanceof Promise) return running.catch(onError)
    } catch (error) {
      return onError(error)
    }
  }

  return {
    location: () => own?.location,
    locate: async () => void (await readAgain()),
    accepts: (found) => isAccepted(found) && !mayHaveMoved(),
    mysqlCondition() {
      if (own === undefined || mayHaveMoved()) return undefined
      const [found, expected] = own.sharesWrites
        ? ["convert(concat('|-|', lower(database())) using utf8mb4)", withoutServer(own.location)]
        : [locationSql('mysql'), own.location]
      return { text: `CAST(${found} AS BINARY) = CAST(? AS BINARY)`, values: [expected] }
    },
    require(tx, write) {
      // A file stays where it is, and the node's connection to it may have to wait for the end of this transaction.
      if (write.dialect === 'sqlite') {
        if (own === undefined && !isAccepted(write.location)) void readAgain()
        return decide(tx, refuseSecondLibrary(write, own), own !== undefined)
      }
      const isKnown = isAccepted(write.location)
      if (isKnown && !mayHaveMoved()) return
      return waitForRead(isKnown ? waitMs.forMoveMark : waitMs.forLocation).then((isCurrent) =>
        decide(tx, write, isCurrent),
      )
    },
  }
}

function* undoAndThrow(write: LocatedWrite, refusal: unknown): TransactionPart<void> {
  if (write.undo) yield* write.undo()
  throw refusal
}

/** A write to the node's own file through another library is refused, although the node would read it. */
function refuseSecondLibrary(write: LocatedWrite, own: Place | undefined): LocatedWrite {
  const { dialect, location, undo } = write
  if (own === undefined || own.location === location) return write
  if (withoutServer(own.location) !== withoutServer(location)) return write
  const refusal = () => secondLibraryError('the file of this transaction')
  return { dialect, location, refusal, ...(undo && { undo }) }
}

const mysqlAccessDenied = /^1142$/

const mayBeReplicaOf = (own: Place, found: string): boolean =>
  own.sharesWrites && withoutServer(own.location) === withoutServer(found)

/** See `movedError`. */
const isMovedError = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'configuration' && error.details?.peer !== undefined
