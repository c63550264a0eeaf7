/**
 * The clients of the shop, and the oracle of their acknowledged writes. Each account has one client, which repeats a
 * write until it is acknowledged, so every read has exactly one right result.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Random } from '../../jobs/disturbances/workload.ts'

export const schema = [
  'CREATE TABLE accounts (user_id INT PRIMARY KEY, client INT NOT NULL, revision INT NOT NULL)',
  `CREATE TABLE orders (id INT PRIMARY KEY, user_id INT NOT NULL, cents INT NOT NULL,
    FOREIGN KEY (user_id) REFERENCES accounts (user_id))`,
  'CREATE INDEX orders_user_id ON orders (user_id)',
]

/** A row of `accounts LEFT JOIN orders`. */
export interface Row {
  readonly user_id: number
  readonly revision: number
  readonly id: number | null
  readonly cents: number | null
}

interface Account {
  readonly userId: number
  readonly client: number
  revision: number
  /** The cents of each order. */
  readonly orders: Map<number, number>
}

/** Repeats a command until it succeeds. `wasUnknown` tells whether a failed attempt may have been applied. */
export type Call = <Value>(
  command: string,
  argument: unknown,
) => Promise<{ value: Value; wasUnknown: boolean }>

const clients = [0, 1, 2]

function compare(what: string, accounts: readonly Account[], rows: readonly Row[]): void {
  const surplus = new Map<string, number>()
  const add = (row: unknown[], count: number) =>
    surplus.set(`${row}`, (surplus.get(`${row}`) ?? 0) + count)
  for (const { user_id, revision, id, cents } of rows) add([user_id, revision, id, cents], 1)
  for (const { userId, revision, orders } of accounts) {
    for (const order of orders.size > 0 ? orders : [[null, null]])
      add([userId, revision, ...order], -1)
  }
  const wrong = [...surplus].filter(([, count]) => count !== 0)
  if (wrong.length > 0)
    throw new Error(`${what} has surplus or missing rows: ${JSON.stringify(wrong.slice(0, 20))}`)
}

export function createOracle(call: Call, random: Random) {
  const accounts = Array.from(
    { length: 150 },
    (_, userId): Account => ({
      userId,
      client: userId % clients.length,
      revision: 0,
      orders: new Map(),
    }),
  )
  const counts = { writes: 0, atomic: 0, unknown: 0 }
  let lastId = 0

  function nextChange(account: Account) {
    const { userId, revision, orders } = account
    // An account levels off at about four orders.
    const kind =
      random.between(0, 7) >= orders.size ? 'insert' : random.pick(['update', 'delete', 'delete'])
    const id = kind === 'insert' ? ++lastId : random.pick([...orders.keys()])
    return { userId, revision, kind, id, cents: random.between(1, 10_000) }
  }

  async function write(chosen: readonly Account[]): Promise<void> {
    const changes = chosen.map(nextChange)
    const { value: applied, wasUnknown } = await call<boolean[]>('write', changes)
    if (applied.includes(false) && (applied.includes(true) || !wasUnknown)) {
      throw new Error(
        `${JSON.stringify(changes)} found other revisions: ${JSON.stringify({ applied, wasUnknown })}`,
      )
    }
    for (const { userId, kind, id, cents } of changes) {
      const account = accounts[userId] as Account
      account.revision += 1
      if (kind === 'delete') account.orders.delete(id)
      else account.orders.set(id, cents)
    }
    counts.writes += 1
    counts.atomic += chosen.length - 1
    counts.unknown += Number(wasUnknown)
  }

  async function read(column: string, value: number, expected: readonly Account[]): Promise<void> {
    const rows = (await call<Row[]>('read', [column, '=', value])).value
    compare(`the read of ${column} ${value}`, expected, rows)
  }

  return {
    accounts,
    counts,
    check: (rows: readonly Row[]) => compare('the union of the databases', accounts, rows),
    /** Runs the clients during `action`. A third of the writes have `keysMax` shard keys. */
    async underLoad(keysMax: number, action: () => Promise<unknown>): Promise<void> {
      let isOver = false
      async function runClient(client: number): Promise<void> {
        const own = accounts.filter((account) => account.client === client)
        for (; !isOver; await sleep(random.between(100, 700))) {
          const chosen = random.shuffled(own).slice(0, random.pick([1, 1, keysMax]))
          await write(chosen)
          const last = chosen.at(-1) as Account
          if (random.between(1, 3) === 1) await read('client', client, own)
          else await read('accounts.user_id', last.userId, [last])
        }
      }
      const acted = action().finally(() => {
        isOver = true
      })
      await Promise.all([acted, ...clients.map(runClient)]).finally(() => {
        isOver = true
      })
    },
  }
}
