/**
 * Read routing: a read-only transaction on a replica, then on another, then on the primary. No SQL is parsed: the server
 * refuses what a read-only transaction may not do.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { InFlight } from '../../../core/sql/sql-server/in-flight.ts'
import { includes, latest, type Position, primaryOnly } from './position.ts'
import type { PoolSettings, Replica, ReplicaPool } from './replica-pool.ts'
import { type ReplicaReads, replicasTriedMax } from './replica-reads.ts'

export interface Read<Tx, Result> {
  work(tx: Tx): Result | Promise<Result>
  readonly atLeast: Position | undefined
  readonly readYourWrites: boolean
  readonly signal: AbortSignal
}

/** At a higher level the snapshot would be older than the check of the position. */
const readOptions = { readOnly: true, isolation: 'read committed' } as const

export function createReadRouter<Tx>(
  { runtime, observer }: HoldfastNode,
  pool: ReplicaPool<Tx>,
  { name, primary, queries }: PoolSettings<Tx>,
  onPrimary: InFlight,
  { required, hasReached, noteWrite }: ReplicaReads,
): <Result>(read: Read<Tx, Result>) => Promise<Result> {
  /** Returns `undefined` if the replica is behind or has failed. */
  async function readOnReplica<Result>(replica: Replica<Tx>, read: Read<Tx, Result>) {
    const { database, reads } = replica
    const { work, atLeast } = read
    let isUserError = false
    async function checkAndRun(tx: Tx) {
      if (atLeast && !(await hasReached(replica, tx, atLeast)))
        throw new UnavailableError('the replica is behind')
      try {
        return { result: await work(tx) }
      } catch (error) {
        const isAlive = await queries.rows(tx, 'SELECT 1').then(() => true, isAbortedTransaction)
        isUserError = isAlive && !isRecoveryConflict(error)
        throw error
      }
    }
    try {
      return await reads.run(read.signal, (signal) =>
        database.transaction(checkAndRun, { ...readOptions, signal }),
      )
    } catch (error) {
      if (isUserError || read.signal.aborted) throw error
      return undefined
    }
  }

  async function readOnly<Result>(given: Read<Tx, Result>): Promise<Result> {
    const limit = { subject: 'a read', signal: given.signal, outcome: 'not-applied' } as const
    const written = await limitCall(runtime, limit, async () => {
      await pool.open()
      return given.readYourWrites ? required() : undefined
    })
    const read = { ...given, atLeast: latest(given.atLeast, written) }
    const needsPrimary = read.atLeast !== undefined && includes(read.atLeast, primaryOnly)
    for (const tried: Replica<Tx>[] = []; !needsPrimary && tried.length < replicasTriedMax;) {
      const replica = pool.pick(read.atLeast, tried)
      if (replica === undefined) break
      tried.push(replica)
      const done = await readOnReplica(replica, read)
      if (done === undefined) continue
      observer.count('splitReads', { name, server: replica.name })
      return done.result
    }
    return onPrimary.run(read.signal, (signal) => {
      observer.count('splitReads', { name, server: 'primary' })
      return primary.transaction(read.work, { ...readOptions, signal })
    })
  }

  return (read) =>
    readOnly(read).catch((error: unknown) => {
      if (!isRefusedWrite(error)) throw error
      return primary.transaction(read.work, { signal: read.signal }).finally(noteWrite)
    })
}

/** Query builders put the error of the client into `cause`. */
function clientErrors(error: unknown): readonly Readonly<Record<string, unknown>>[] {
  try {
    return [error, (error as Error | undefined)?.cause].map((candidate) => {
      const {
        code,
        sqlState = code,
        errno,
      } = (candidate ?? {}) as Readonly<Record<string, unknown>>
      return { sqlState, errno }
    })
  } catch {
    return [] // a getter threw, so it is the user's error, which the caller gets
  }
}

const hasSqlState =
  (...states: readonly unknown[]) =>
  (error: unknown): boolean =>
    clientErrors(error).some(({ sqlState }) => states.includes(sqlState))

const isAbortedTransaction = hasSqlState('25P02')
const isRecoveryConflict = hasSqlState('40001', '40P01')
const isRefusedWrite = (error: unknown): boolean =>
  hasSqlState('25006')(error) || clientErrors(error)[0]?.errno === readOnlyServer
/** MariaDB says this first to a user who may not write to a server with `read_only`. */
const readOnlyServer = 1290
