/**
 * Waits for a leased row on Postgres, in short rounds on the transaction's own connection. It therefore works with every
 * client, with a pool of one connection, and behind PgBouncer. A transaction that has the row without its gate
 * blocks the statement instead, because looking for one beforehand would triple the cost of a free row.
 *
 * `lockOnPostgres` first sends the statement in a form that returns no row instead of waiting, which is the only round trip
 * for a free row. Otherwise each round of `waitOnPostgres` waits briefly for the row, and then looks up who has it. `RowWait`
 * decides whether that transaction is ended or reported. `postgres-locks.ts` has the SQL, and explains gates.
 */
import { LeaseLostError } from '../../errors/errors.ts'
import type { PartAnswer, PartStatement } from '../../ports/transaction.ts'
import { inSchema } from '../../runtime/text/sql-schema-names.ts'
import type { Run } from '../join/runner.ts'
import {
  reconnectsInTransaction,
  secondPostgresConnections,
  surviveUnderKysely,
} from './connections.ts'
import { failAfterReconnect } from './postgres-js-3.ts'
import {
  boundedWait,
  type LockSession,
  type LockState,
  selectBlockingPids,
  selectIfLocked,
  selectLockState,
  terminate,
  withoutWaiting,
} from './postgres-locks.ts'
import { idleTimeoutRemedy, RowWait } from './row-wait.ts'
import type { Blocker, LeasedRow, LeasedStatement } from './types.ts'
import { unknownBlocker, watchStatement } from './watch.ts'

const roundMs = 200
const reconnectRemedy =
  'if its process is frozen, end that process before its session, because its client may be postgres.js 3, which would go on writing outside the transaction; with any other client, set idle_in_transaction_session_timeout'

const qualify = ({ text, values }: PartStatement, schema: string | undefined): PartStatement => ({
  text: inSchema(text, schema),
  values,
})

export async function lockOnPostgres(
  tx: unknown,
  run: Run,
  statement: LeasedStatement,
  schema: string | undefined,
): Promise<PartAnswer> {
  const { row } = statement
  const isOnPg = surviveUnderKysely(tx)
  const reconnects = isOnPg !== undefined && (await isOnPg) ? false : reconnectsInTransaction(tx)
  if (reconnects) failAfterReconnect(tx)
  const isFence = row.token !== undefined
  const watched = (sent: PartStatement) => watchOnPostgres(tx, row, schema, run(sent))
  const answer = await watched(qualify(withoutWaiting(statement, reconnects), schema))
  if (answer.rows.length > 0) return answer
  await waitOnPostgres(run, row, schema, isFence || row.findsUnmarked ? statement : undefined)
  return watched(statement)
}

/**
 * If the statement blocks, a second connection looks for its blocker. It finds the blocked session by the gate and this token.
 */
function watchOnPostgres(
  tx: unknown,
  row: LeasedRow,
  schema: string | undefined,
  statement: Promise<PartAnswer>,
): Promise<PartAnswer> {
  async function inspect(run: Run, wait: RowWait, isWaiting: () => boolean): Promise<boolean> {
    const state = await readState(run, row, schema)
    const own = state.sessions?.find((found) => found.hasGate && tokenOf(found) === row.token)
    const blocking = own?.pid ? await readBlockingPids(run, row, own.pid, schema) : []
    if (!isWaiting()) return false
    const others = blocking.length > 0 ? state.sessions?.filter((found) => found !== own) : []
    const session =
      others?.find(({ hasRow }) => hasRow) ??
      others?.find(({ pid }) => blocking.includes(Number(pid)))
    if (session !== undefined) return wait.handle(toBlocker(run, row, state, session))
    if (own === undefined || blocking.length > 0)
      wait.reportIfLong(unknownBlocker, idleTimeoutRemedy)
    return false
  }
  return watchStatement(row, statement, () => secondPostgresConnections(tx, row.holder), inspect)
}

async function readBlockingPids(
  run: Run,
  row: LeasedRow,
  pid: number,
  schema: string | undefined,
): Promise<readonly number[]> {
  const { rows } = await run(qualify(selectBlockingPids(row, pid), schema))
  return rows.map((blocker) => Number(blocker.pid))
}

/** Waits, outside a transaction, until no transaction has the row's gate. */
export async function waitForGate(
  run: Run,
  row: LeasedRow,
  schema: string | undefined,
): Promise<void> {
  const state = await readState(run, row, schema)
  if (state.sessions?.some(({ hasGate }) => hasGate)) await waitOnPostgres(run, row, schema)
}

async function readState(run: Run, row: LeasedRow, schema: string | undefined): Promise<LockState> {
  const { rows } = await run(qualify(selectLockState(row), schema))
  return JSON.parse(String(rows[0]?.state))
}

/**
 * Returns when the row is free, or when the session's own timeout has passed, so that the next statement raises it.
 * @param insert locks the row. Without it only the gate is awaited, and `run` needs no transaction.
 * @throws {LeaseLostError} the waiter has become stale.
 */
async function waitOnPostgres(
  run: Run,
  row: LeasedRow,
  schema: string | undefined,
  insert?: PartStatement,
): Promise<void> {
  const wait = new RowWait(row)
  let blocking: readonly number[] = []
  for (let round = 1, waitMs = roundMs; ; round += 1) {
    // Not in dollar quotes, which Sequelize rewrites.
    const body = inSchema(boundedWait(row, waitMs, insert), schema).replaceAll("'", "''")
    await run({ text: `DO '${body}'`, values: [] })
    if ((await run(selectIfLocked)).rows.length > 0) return
    const state = await readState(run, row, schema)
    const sessions = (state.sessions ?? []).filter(({ hasGate }) => hasGate || insert !== undefined)
    if (insert === undefined && sessions.length === 0) return
    requireCurrent(row, state)
    // The strongest evidence comes first: the row's own lock, its gate, and last the only suspect or one that was seen to block.
    const session =
      sessions.find(({ hasRow }) => hasRow) ??
      sessions.find(({ hasGate }) => hasGate) ??
      sessions.find(({ pid }) => sessions.length === 1 || blocking.includes(Number(pid)))
    blocking = []
    const isEnding = session && (await wait.handle(toBlocker(run, row, state, session)))
    if (session === undefined) {
      askWhoBlocks(row, state.pid, schema, (pids) => {
        blocking = pids
      })
      const suspects = sessions.slice(0, 10).map(describe).join(' or ')
      wait.reportIfLong(suspects || 'another transaction', idleTimeoutRemedy)
    }
    if (!isEnding && wait.waitedMs >= (state.timeoutMs ?? Number.POSITIVE_INFINITY)) return
    // Postgres looks for a deadlock only in a wait that lasts for `deadlock_timeout`.
    waitMs = !isEnding && round % 10 === 0 ? Math.ceil(state.deadlockMs) + roundMs : roundMs
  }
}

/** A waiter whose lease has ended, or whose token is older than the committed one, must not end another transaction. */
function requireCurrent({ name, token = 0n, holder }: LeasedRow, state: LockState): void {
  if (holder.isHeld() && BigInt(state.token ?? 0) <= token) return
  throw new LeaseLostError(
    `the lease of "${name}" has ended, and another transaction has locked its row; roll back`,
    { details: { name } },
  )
}

/** Only a second connection can tell, during the next round, which of several unmarked transactions has inserted the row. */
function askWhoBlocks(
  row: LeasedRow,
  pid: number,
  schema: string | undefined,
  onAnswer: (pids: readonly number[]) => void,
): void {
  async function ask(): Promise<void> {
    const store = await row.holder.store?.()
    if (store?.dialect !== 'postgres') return
    onAnswer(await readBlockingPids((sent) => store.run(sent), row, pid, schema))
  }
  // Without an answer, all the suspects are reported.
  row.holder.context.runtime.timers.schedule(roundMs / 4, () => void ask().catch(() => {}))
}

const describe = ({ pid, about }: LockSession): string =>
  pid === null ? 'a prepared transaction' : `session ${pid} (${about})`

const tokenOf = ({ high, low }: LockSession): bigint | undefined =>
  high === null || low === null ? undefined : (BigInt(high) << 32n) | BigInt(low)

function toBlocker(run: Run, row: LeasedRow, state: LockState, session: LockSession): Blocker {
  const { pid } = session
  const token = tokenOf(session)
  // A transaction without a token may belong to the current holder, if that has committed its token already.
  const mayBeCurrent =
    token === undefined && state.token !== null && BigInt(state.token) >= (row.token ?? 0n)
  return {
    id: session.id,
    session: describe(session),
    command:
      pid === null ? 'the recovery of its coordinator' : `SELECT pg_terminate_backend(${pid})`,
    token,
    ageMs: session.ageMs ?? undefined,
    idleMs: session.idleMs ?? undefined,
    isProtected: pid === null || !session.hasWritten || mayBeCurrent,
    manualRemedy: session.reconnects ? reconnectRemedy : undefined,
    async end() {
      if (!session.mayEnd)
        return 'pg_signal_backend, which covers all sessions but those of superusers'
      return (await run(terminate(session))).rows.length > 0
    },
  }
}
