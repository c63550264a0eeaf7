/**
 * Issues fencing tokens without a sync for each lease. Tokens start at the wall clock × 1,024 and only grow. One synced write
 * reserves a range for about a minute ahead, and after a reboot the first token is above everything reserved. A power cut can
 * therefore lose leases, which it ends anyway, but never makes a token repeat.
 */
import { isHoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlOutcome, SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'

const tokensPerMs = 1_024
const rangeSize = 60_000 * tokensPerMs
/** The next range is reserved when less than this is left. */
const refillThreshold = rangeSize / 2
/** A wall clock that jumps ahead can outrun a range that was reserved a moment ago. */
const attemptsMax = 5

export interface TokenBatchResult {
  /** The last of the tokens that this batch may use: its statements count back from it. */
  readonly last: number
  /** Monotonic time, read before the batch was sent. */
  readonly nowMs: number
  /** The results of the caller's statements. */
  readonly results: readonly SqlResult[]
  /** A statement's `expect` failed, and the batch had no effect. */
  readonly isRefused: boolean
}

export interface LeaseTokens {
  /** Runs statements that use at most `count` new tokens, in one batch that is not synced. */
  run(
    count: number,
    statements: (nowMs: number) => readonly SqlStatement[],
  ): Promise<TokenBatchResult>
}

/** A read that shares the first batch, which saves a starting process a round trip. */
export interface OpeningRead {
  readonly statement: SqlStatement
  onResult(result: SqlResult | undefined): void
}

/** Ends all leases of earlier boots. */
export async function openLeaseTokens(
  file: SqlFile,
  { clock, tasks }: Pick<Runtime, 'clock' | 'tasks'>,
  openingRead?: OpeningRead,
): Promise<LeaseTokens> {
  const { bootId } = clock
  const clockToken = (): number => Math.floor(clock.wallMs()) * tokensPerMs
  let reserving: Promise<SqlOutcome> | undefined

  function reserveMore(...extra: SqlStatement[]): Promise<SqlOutcome> {
    reserving ??= file
      .run({
        statements: [...reserveStatements(bootId, clockToken()), ...extra],
        durability: 'full',
      })
      .finally(() => {
        reserving = undefined
      })
    return reserving
  }

  async function reserveAhead(): Promise<void> {
    // The error is ignored here. A caller that runs out of tokens reserves again, and gets it then.
    await reserveMore().catch((error: unknown) => {
      if (!isHoldfastError(error)) throw error
    })
  }

  const { results } = await (openingRead ? reserveMore(openingRead.statement) : reserveMore())
  openingRead?.onResult(results.at(-1))
  return {
    async run(count, statements) {
      for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
        const nowMs = clock.monotonicMs()
        const advance = { sql: advanceSql, parameters: [clockToken(), count, bootId], expect: 1 }
        const batch = [advance, ...statements(nowMs)]
        const outcome = await file.run({ statements: batch, durability: 'relaxed' })
        const [counter, ...results] = outcome.results
        const row = counter?.rows[0]
        if (outcome.refusedAt !== 0 && row) {
          const last = Number(row.last)
          const remaining = Number(row.reserved) - last
          if (remaining < refillThreshold && !reserving) tasks.spawn('lease-tokens', reserveAhead)
          return { last, nowMs, results, isRefused: outcome.refusedAt !== undefined }
        }
        await reserveMore()
      }
      throw new UnavailableError('the wall clock runs ahead of the tokens that are reserved')
    },
  }
}

const advanceSql = `
  UPDATE holdfast_lease_token SET last = max(last, ?1) + ?2
  WHERE boot = ?3 AND max(last, ?1) + ?2 <= reserved
  RETURNING last, reserved`

function reserveStatements(boot: string, clockToken: number): readonly SqlStatement[] {
  const ofEarlierBoot = 'WHERE (SELECT boot FROM holdfast_lease_token) <> ?1'
  const first = 'CASE WHEN boot = ?1 THEN last ELSE max(last, reserved) END'
  return [
    { sql: `DELETE FROM holdfast_lease_holder ${ofEarlierBoot}`, parameters: [boot] },
    { sql: `DELETE FROM holdfast_lease_place ${ofEarlierBoot}`, parameters: [boot] },
    {
      sql: `UPDATE holdfast_lease_token SET
              last = ${first}, reserved = max(reserved, max(${first}, ?2) + ?3), boot = ?1
            WHERE boot <> ?1 OR reserved < max(last, ?2) + ?4`,
      parameters: [boot, clockToken, rangeSize, refillThreshold],
    },
  ]
}
