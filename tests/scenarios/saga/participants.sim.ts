/**
 * The participants of the saga scenario: a store room and a bank, each on its own machine with its own
 * database, asked over streams that break. Every effect leaves a row, so that doing it twice shows.
 */

import { type Runtime, type SqlRow, type SqlStatement, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import type { SqlDatabase } from '../../../src/core/ports/sql-database.ts'
import { openDatabase } from '../../../src/drivers/sqlite/sql-database.ts'
import { markerTable } from '../../../src/features/transactions/participant/batch-marker.ts'
import {
  type Participant,
  participant,
} from '../../../src/features/transactions/participant/participant.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { untilSuccess } from '../retries.sim.ts'

export const initialStock = 4
export const initialBalance = 250

const stockTables = `
  CREATE TABLE shelf (free INTEGER NOT NULL);
  INSERT INTO shelf VALUES (${initialStock});
  CREATE TABLE reservation (saga TEXT NOT NULL);
  CREATE TABLE shipment (saga TEXT NOT NULL);`
const bankTables = `
  CREATE TABLE account (balance INTEGER NOT NULL);
  INSERT INTO account VALUES (${initialBalance});
  CREATE TABLE charge (saga TEXT NOT NULL, amount INTEGER NOT NULL);
  CREATE TABLE thanks (saga TEXT NOT NULL);`

const thinkMsMax = 2_000

export type Place = 'stock' | 'bank'

export interface Request {
  readonly verb: 'reserve' | 'charge' | 'ship' | 'thank' | 'undo reserve' | 'undo charge' | 'dump'
  readonly key: string
  readonly saga: string
  readonly amount: number
}

/** A participant that is broken on purpose. */
export type MutantParticipant = (sound: Participant, db: SqlDatabase) => Participant

export function participants(world: World, plant: MutantParticipant = (sound) => sound): void {
  for (const place of ['stock', 'bank'] as const) {
    world.machine(place).process(place, async (runtime) => {
      const db = await untilSuccess(runtime, () =>
        openDatabase(runtime, {
          path: '/participant.db',
          migrations: [markerTable, place === 'stock' ? stockTables : bankTables],
        }),
      )
      const sound = participant(db, { scope: place })
      await serve(runtime, addressOf(place), async (request) => {
        // Most answers come at once, and some only after their caller has given up.
        await sleep(runtime.timers, runtime.random.fraction('think') ** 6 * thinkMsMax)
        return respond(db, plant(sound, db), request)
      })
    })
  }
}

const addressOf = (place: Place): string => `${place}:7000`

async function respond(db: SqlDatabase, side: Participant, request: Request): Promise<unknown> {
  const { verb, key, saga, amount } = request
  const sql = (text: string, parameters: (string | number)[], expect?: number): SqlStatement => ({
    sql: text,
    parameters,
    ...(expect === undefined ? {} : { expect }),
  })
  switch (verb) {
    case 'reserve':
      return side.apply(key, [
        sql('UPDATE shelf SET free = free - 1 WHERE free > 0', [], 1),
        sql('INSERT INTO reservation VALUES (?1)', [saga]),
      ])
    case 'undo reserve':
      return side.undo(key, [
        sql('UPDATE shelf SET free = free + 1', []),
        sql('DELETE FROM reservation WHERE saga = ?1', [saga], 1),
      ])
    case 'ship':
      // It trusts the saga. One that looked for the reservation would put right what the saga got wrong.
      return side.apply(key, [sql('INSERT INTO shipment VALUES (?1)', [saga])])
    case 'charge':
      return side.apply(key, [
        sql('UPDATE account SET balance = balance - ?1 WHERE balance >= ?1', [amount], 1),
        sql('INSERT INTO charge VALUES (?1, ?2)', [saga, amount]),
      ])
    case 'undo charge':
      return side.undo(key, [
        sql('UPDATE account SET balance = balance + ?1', [amount]),
        sql('DELETE FROM charge WHERE saga = ?1', [saga], 1),
      ])
    case 'thank':
      return side.apply(key, [sql('INSERT INTO thanks VALUES (?1)', [saga])])
    case 'dump':
      return dump(db, key.split(' '))
  }
}

async function dump(db: SqlDatabase, tables: readonly string[]): Promise<Record<string, SqlRow[]>> {
  const statements = tables.map((table) => ({ sql: `SELECT * FROM ${table} ORDER BY 1` }))
  const { results } = await db.run({ mode: 'read', statements })
  return Object.fromEntries(
    tables.map((table, index) => [table, [...(results[index]?.rows ?? [])]]),
  )
}

/** One request and one answer per stream; a failure is told by its outcome. */
async function serve(
  runtime: Runtime,
  address: string,
  handle: (request: Request) => Promise<unknown>,
): Promise<void> {
  await runtime.network.listen(address, (stream) => {
    let text = ''
    stream.receive({
      data(bytes) {
        text += new TextDecoder().decode(bytes)
      },
      ended() {
        const request = parse(text) as Request | undefined
        if (request === undefined) return stream.destroy() // cut off in the middle
        runtime.tasks.spawn('answer', async () => {
          const responded = await handle(request).then(
            (value) => ({ value }),
            (error: unknown) => ({ error: String(error) }),
          )
          stream.write(new TextEncoder().encode(JSON.stringify(responded)))
          stream.end()
        })
      },
      failed() {},
    })
  })
  await new Promise(() => {})
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** @throws {UnavailableError} not connected. @throws {OutcomeUnknownError} sent, and no good answer. */
export async function sendRequest(
  runtime: Runtime,
  place: Place,
  request: Request,
): Promise<unknown> {
  const stream = await runtime.network.connect(addressOf(place), { timeoutMs: 1_000 })
  const unknown = (reason: string): Error => new OutcomeUnknownError(`${request.verb}: ${reason}`)
  return new Promise((resolve, reject) => {
    let text = ''
    const timer = runtime.timers.schedule(2_000, () => {
      stream.destroy()
      reject(unknown('no answer'))
    })
    stream.receive({
      data(bytes) {
        text += new TextDecoder().decode(bytes)
      },
      ended() {
        timer.cancel()
        const responded = parse(text) as { value?: unknown; error?: string } | undefined
        if (responded !== undefined && 'value' in responded) resolve(responded.value)
        else reject(unknown(String(responded?.error ?? 'cut off')))
      },
      failed(error) {
        timer.cancel()
        reject(unknown(error.message))
      },
    })
    stream.write(new TextEncoder().encode(JSON.stringify(request)))
    stream.end()
  })
}
