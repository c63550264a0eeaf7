/**
 * Keeps a process alive when the session of its Kysely transaction is ended. Kysely's client of pg is private, so it cannot be
 * given an `error` listener. But pg passes its protocol connection to a custom query, and the client throws from the events of
 * that connection. By then it has marked itself as broken, so the transaction's next statement fails.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import type { KyselyTransaction } from '../join/kysely.ts'

interface Emitter {
  emit(event: string, ...values: unknown[]): boolean
}

/** By connection of Kysely. */
const isPg = new WeakMap<object, boolean>()
const guarded = new WeakSet<Emitter>()

/** Sends nothing to the server. @returns whether the client is pg. */
export async function guardKyselyOnPg(tx: KyselyTransaction): Promise<boolean> {
  try {
    return await Object(tx.getExecutor()).provideConnection(async (connection: object) => {
      if (!isPg.has(connection)) await probe(connection)
      return isPg.get(connection)
    })
  } catch {
    // Either the client is not pg, or the transaction has ended, which its next statement reports.
    return false
  }
}

async function probe(connection: object): Promise<void> {
  isPg.set(connection, false)
  // The prototype's methods bypass the query log.
  const { executeQuery, streamQuery } = Object.getPrototypeOf(connection)
  // Only `PostgresDialect` has this message, which a minifier keeps, unlike the name of a class.
  if (!String(streamQuery).includes('postgres dialect config')) return
  function found(emitter: Emitter): void {
    isPg.set(connection, true)
    ignoreUnhandledErrors(emitter)
  }
  const query = {
    // For a pool that only imitates pg, and sends the query.
    text: 'SELECT 1',
    toString: () => 'SELECT 1',
    // For pg-native, whose queue would wait for the query.
    state: 'end',
    once() {},
    // With `query_timeout`, pg replaces it by one that clears the timer.
    callback() {},
    submit(emitter: Emitter): Error {
      found(emitter)
      return new Error('withdrawn')
    },
    handleError(_: unknown, emitter?: Emitter): void {
      if (emitter !== undefined) found(emitter)
      query.callback()
    },
  }
  await executeQuery.call(connection, {
    sql: query,
    parameters: [],
    queryId: { queryId: 'holdfast' },
  })
}

function ignoreUnhandledErrors(emitter: Emitter): void {
  if (guarded.has(emitter)) return
  guarded.add(emitter)
  const emit = emitter.emit.bind(emitter)
  emitter.emit = (event, ...values) => {
    try {
      return emit(event, ...values)
    } catch (error) {
      const isLost = event === 'end' && errorMessage(error).startsWith('Connection terminated')
      if (isLost || error === values[0]) return true
      throw error
    }
  }
}
