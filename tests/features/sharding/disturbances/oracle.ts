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
  'CREATE TABLE meters (user_id INT, id INT, revision INT NOT NULL, PRIMARY KEY (user_id, id))',
]

/** A row of `accounts LEFT JOIN orders`. */
export interface Row {
  readonly user_id: number
  readonly revision: number
  readonly id: number | null
  readonly cents: number | null
}

export interface Meter {
  readonly user_id: number
  readonly id: number
  readonly revision: number
}

interface Account {
  readonly userId: number
  readonly client: number
  revision: number
  /** The cents of each order. */
  readonly orders: Map<number, number>
  /** The revision that last wrote each meter. Only large accounts have any. */
  readonly meters: number[]
}

/** Repeats a command until it succeeds. `wasUnknown` tells whether a failed attempt may have been applied. */
export type Call = <Value>(
  command: string,
  argument: unknown,
) => Promise<{ value: Value; wasUnknown: boolean }>

const clients = [0, 1, 2]
/** The number of meters of the first accounts. Each of these has a client of its own, which hardly rests. */
const largeAccounts = [60_000, 25_000, 8_000]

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
      client: userId < largeAccounts.length ? clients.length + userId : userId % clients.length,
      revision: 0,
      orders: new Map(),
      meters: Array(largeAccounts[userId] ?? 0).fill(0),
    }),
  )
  const counts = { writes: 0, atomic: 0, unknown: 0 }
  let lastId = 0

  function nextChange(account: Account) {
    const { userId, revision, orders, meters } = account
    // An account levels off at about four orders.
    const kind =
      random.between(0, 7) >= orders.size ? 'insert' : random.pick(['update', 'delete', 'delete'])
    const id = kind === 'insert' ? ++lastId : random.pick([...orders.keys()])
    const meter = meters.length > 0 ? random.between(0, meters.length - 1) : undefined
    return { userId, revision, kind, id, meter, cents: random.between(1, 10_000) }
  }

  async function write(chosen: readonly Account[]): Promise<void> {
    const changes = chosen.map(nextChange)
    const { value: applied, wasUnknown } = await call<boolean[]>('write', changes)
    if (applied.includes(false) && (applied.includes(true) || !wasUnknown)) {
      throw new Error(
        `${JSON.stringify(changes)} found other revisions: ${JSON.stringify({ applied, wasUnknown })}`,
      )
    }
    for (const { userId, kind, id, meter, cents } of changes) {
      const account = accounts[userId] as Account
      account.revision += 1
      if (meter !== undefined) account.meters[meter] = account.revision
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
    checkMeters(rows: readonly Meter[]): void {
      const expected = largeAccounts.reduce((sum, count) => sum + count)
      const distinct = new Set(rows.map(({ user_id, id }) => `${user_id} ${id}`))
      const wrong = rows.filter(
        ({ user_id, id, revision }) => accounts[user_id]?.meters[id] !== revision,
      )
      if (rows.length !== expected || distinct.size !== expected || wrong.length > 0)
        throw new Error(
          `found ${rows.length} of ${expected} meters; wrong: ${JSON.stringify(wrong.slice(0, 20))}`,
        )
    },
    /**
     * Runs the clients during `action`. A third of the writes have `keysMax` shard keys. With one key, the previous release may
     * still be running, whose mover cannot move a large account that is written.
     */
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
      async function runLargeClient(account: Account): Promise<void> {
        for (; !isOver; await sleep(random.between(20, 80))) await write([account])
      }
      const busy = keysMax > 1 ? accounts.slice(0, largeAccounts.length) : []
      const acted = action().finally(() => {
        isOver = true
      })
      await Promise.all([acted, ...clients.map(runClient), ...busy.map(runLargeClient)]).finally(
        () => {
          isOver = true
        },
      )
    },
  }
}
