/**
 * Keeps namespaces apart where their stored names can collide. Stored names cannot change, so the first namespace that uses an
 * ambiguous name owns it, and any other is refused. Owners are stored beside the data, in the namespace that is the common
 * prefix: `shop` for `shop:eu`. An unambiguous name costs no I/O.
 *
 * An ambiguous name is one joined text that can be split into a namespace and a name in several places. Its owner is therefore
 * stored as a split: the length of the owning namespace.
 */
import { errorFields, errorMessage } from '../../core/errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  outcomeOf,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { silentObserver } from '../../core/observability/observer.ts'
import { baseQueueName } from '../../core/ports/data/encryption.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { Driver, DriverContext, Port, Stores } from '../../core/ports/driver.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { joinedNamesSpace as space } from '../../core/ports/queue-store.ts'
import type { RecordStore } from '../../core/ports/record-store.ts'

export interface NameClaims extends NonNullable<HoldfastNode['nameClaims']> {
  /** Claims the name of a part that is about to start, unless its feature does that when it opens its store. */
  beforeStart(kind: string, name: string): Promise<void> | undefined
  /** Waits for the claims in flight. */
  close(): Promise<unknown> | undefined
}

export interface NameClaimsOptions {
  driverOf(port: Port): Driver<never> | undefined
  /** The node's stores of that driver, without encryption. */
  open(driver: Driver<never>): Promise<Partial<Stores>>
}

interface Claim {
  readonly key: string
  readonly driver: Driver<never>
  readonly joined: JoinedName
}

type OpenStores = Partial<Stores> & { close(): Promise<void> }

const claimedByFeature: readonly string[] = ['queue', 'topic', 'participant']

export function createNameClaims(context: DriverContext, options: NameClaimsOptions): NameClaims {
  const { runtime, namespace, observer } = context
  /** The namespace up to its first separator. All namespaces whose names can collide share it. */
  const root = namespace.replace(/(?<=.)[:/].*/s, '')
  /**
   * The claim of each name, pending or settled. One that could not reach the store is removed, so that the next use tries
   * again.
   */
  const claims = new Map<string, Promise<void>>()
  /** The names that another namespace owns, for `assert`, which cannot wait. */
  const refusals = new Map<string, Error>()
  /** An owner never changes, so it can be cached. */
  const knownOwners = new Map<string, number>()
  /** Stores that are open in the root namespace, for as long as a lookup uses them. */
  const borrowed = new Map<Driver<never>, { readonly stores: Promise<OpenStores>; users: number }>()
  let isClosed = false

  /** The default file has no driver here, and belongs to one namespace. */
  function toClaim(kind: string, name: string, explicitDriver?: Driver<never>): Claim | undefined {
    if (root === namespace && !/[:/]/.test(name)) return undefined
    const port = claimPorts.get(kind)
    const driver = explicitDriver ?? (port && options.driverOf(port))
    const joined = driver && joinedName(driver.name, namespace, kind, name)
    return driver && joined && { key: `${joined.kind}/${joined.text}`, driver, joined }
  }

  /** Concurrent calls share their connections. */
  async function withStores<Result>(
    driver: Driver<never>,
    work: (stores: Partial<Stores>) => Promise<Result>,
  ): Promise<Result> {
    if (isClosed) throw new ClosedError('the node was stopped')
    const port = Object.hasOwn(driver.offers, 'records') ? 'records' : 'database'
    // Records are kept apart by namespace, and a table in the user's database is not.
    const seesRootNamespace = root === namespace || port === 'database'
    if (driver === options.driverOf(port) && seesRootNamespace)
      return work(await options.open(driver))
    const shared = borrowed.get(driver) ?? {
      stores: driver.open({
        runtime,
        namespace: root,
        observer: silentObserver,
        ports: [port],
      }) as Promise<OpenStores>,
      users: 0,
    }
    borrowed.set(driver, shared)
    shared.users += 1
    try {
      return await work(await shared.stores)
    } finally {
      shared.users -= 1
      if (shared.users === 0) {
        borrowed.delete(driver)
        await (await shared.stores).close()
      }
    }
  }

  /** @returns the other namespace that owns the name. */
  async function findOtherOwner(
    { key, driver, joined }: Claim,
    method: 'find' | 'claim',
  ): Promise<string | undefined> {
    try {
      const split =
        knownOwners.get(`${method} ${key}`) ??
        (await withStores(driver, async ({ records, database }) => {
          if (records) return ownersInRecords(records)[method](joined, namespace.length)
          if (database?.dialect !== 'sqlite') return undefined
          return ownersInTable(database)[method](joined, namespace.length)
        }))
      if (split) knownOwners.set(`${method} ${key}`, split)
      return split && split !== namespace.length ? joined.text.slice(0, split) : undefined
    } catch (cause) {
      if (cause instanceof ClosedError) throw cause
      const reason = errorMessage(cause)
      if (outcomeOf(cause) !== 'invalid' && !/no such table/.test(reason))
        throw new UnavailableError(`the owner of "${joined.text}" is unknown: ${reason}`, { cause })
      // An account that may use only the tables of its features must keep working.
      observer.event('namespacesNotCompared', errorFields(cause))
      return undefined
    }
  }

  function throwCollision(
    { key, joined }: Claim,
    kind: string,
    name: string,
    otherNamespace: string,
  ): never {
    const rest = joined.text.slice(otherNamespace.length + 1)
    const otherName = joined.kind === 'key' ? rest.slice(rest.indexOf(':') + 1) : rest
    const details = { kind, name, otherNamespace, otherName }
    const refusal = new ConfigurationError(
      `the ${kind} "${name}" of the namespace "${namespace}" would share its data with "${otherName}" of the namespace "${otherNamespace}"; give it another name`,
      { details },
    )
    refusals.set(key, refusal)
    observer.event('namespacesCollided', details)
    throw refusal
  }

  const claim: NameClaims['claim'] = (kind, name, driver) => {
    const request = toClaim(kind, name, driver)
    if (request === undefined) return undefined
    const claiming =
      claims.get(request.key) ??
      findOtherOwner(request, 'claim').then(
        (owner) => (owner === undefined ? undefined : throwCollision(request, kind, name, owner)),
        (error: unknown) => {
          claims.delete(request.key)
          throw error
        },
      )
    claims.set(request.key, claiming)
    return claiming
  }

  return {
    claim,
    beforeStart: (kind, name) => (claimedByFeature.includes(kind) ? undefined : claim(kind, name)),
    assert(kind, name, driver) {
      const key = toClaim(kind, name, driver)?.key
      if (key === undefined) return
      if (refusals.has(key)) throw refusals.get(key)
      if (claims.has(key)) return
      claim(kind, name, driver)?.catch((error: unknown) => {
        if (!refusals.has(key) && !isClosed)
          observer.event('namespacesNotCompared', errorFields(error))
      })
    },
    async isForeign(kind, name) {
      const request = toClaim(kind, name)
      return request !== undefined && (await findOtherOwner(request, 'find')) !== undefined
    },
    close() {
      isClosed = true
      return borrowed.size === 0 ? undefined : Promise.allSettled(claims.values())
    },
  }
}

/**
 * Which stored names are ambiguous. Some formats join namespace and name with a separator that both may contain, so the queue
 * `eu:orders` of `shop` has the stored name of the queue `orders` of `shop:eu`. All other formats escape or count characters.
 */
interface JoinedName {
  /** Names of one kind share tables or keys. */
  readonly kind: string
  readonly text: string
  /** The lengths of all namespaces that can give this text. */
  readonly splits: readonly number[]
}

/** The port whose engine records the owner, by kind of feature. Those with `records` write to databases outside the node. */
const claimPorts: ReadonlyMap<string, Port> = new Map([
  ['queue', 'queues'],
  ['topic', 'logs'],
  ['outbox', 'database'],
  ['inbox', 'database'],
  ['transactional-message', 'database'],
  ['aggregate', 'database'],
  ['projection', 'database'],
  ['audit-log', 'database'],
  ['gapless-sequence', 'database'],
  ['participant', 'database'],
  ['transactional workflow', 'records'],
  ['atomic commit', 'records'],
  ['shards', 'records'],
])

function ifAmbiguous(kind: string, text: string, separator: RegExp): JoinedName | undefined {
  const splits = Array.from(text.matchAll(separator), ({ index }) => index).filter((at) => at > 0)
  return splits.length > 1 ? { kind, text, splits } : undefined
}

/** @returns `undefined` if no other namespace can have the same stored name. */
function joinedName(
  engine: string,
  namespace: string,
  kind: string,
  name: string,
): JoinedName | undefined {
  const home = kind === 'queue' || kind === 'outbox' ? baseQueueName(name) : name
  if (kind !== 'queue' && kind !== 'topic') return ifAmbiguous(kind, `${namespace}/${home}`, /\//g)
  if (engine === 'redis') {
    const text = `${namespace}:${kind === 'queue' ? 'queue' : 'log'}:${home}`
    return ifAmbiguous('key', text, /:(?=queue:|log:)/g)
  }
  if (!['postgres', 'mysql', 'mariadb'].includes(engine)) return undefined
  return ifAmbiguous(kind, `${namespace}:${home}`, /:/g)
}

/**
 * Stores the owner of each ambiguous name, as the length of its namespace. Nothing here is encrypted, because the namespaces
 * may have different secrets.
 */
interface OwnerStore {
  find(name: JoinedName, namespaceLength: number): Promise<number | undefined>
  /** @returns the owner, which is the caller if there was none. */
  claim(name: JoinedName, namespaceLength: number): Promise<number | undefined>
}

const keyOf = ({ kind, text }: JoinedName, part: number | 'owner'): string =>
  `${kind}/${part}/${text}`

/** Release 0.3 wrote no owner, but a record for each user of a name, which expires after 90 days. */
function ownersInRecords(records: RecordStore): OwnerStore {
  async function readOwner(name: JoinedName): Promise<number | undefined> {
    const record = await records.get(space, keyOf(name, 'owner'))
    return record && Number(record.value)
  }
  async function findEarlierUser(
    name: JoinedName,
    namespaceLength: number,
  ): Promise<number | undefined> {
    for (const split of new Set([namespaceLength, ...name.splits]))
      if (await records.get(space, keyOf(name, split))) return split
    return undefined
  }
  const create = (key: string, value: string) =>
    records.put({ space, key, expected: 'absent', value })
  return {
    find: async (name, namespaceLength) =>
      (await readOwner(name)) ?? findEarlierUser(name, namespaceLength),
    async claim(name, namespaceLength) {
      const existing = await readOwner(name)
      if (existing !== undefined) return existing
      const owner = (await findEarlierUser(name, namespaceLength)) ?? namespaceLength
      if ((await create(keyOf(name, 'owner'), String(owner))) === undefined) return readOwner(name)
      return owner
    },
  }
}

/** For a SQLite connection of the user's, which has no records. */
function ownersInTable(database: DatabaseStore): OwnerStore {
  async function find(name: JoinedName): Promise<number | undefined> {
    const text = 'SELECT owner FROM holdfast_name_owner WHERE name = ?'
    try {
      const [row] = (await database.run({ text, values: [keyOf(name, 'owner')] })).rows
      return row && Number(row.owner)
    } catch (error) {
      if (/no such table/.test(errorMessage(error))) return undefined
      throw error
    }
  }
  return {
    find,
    async claim(name, namespaceLength) {
      const existing = await find(name)
      if (existing !== undefined) return existing
      if (database.migrate !== false) {
        const text =
          'CREATE TABLE IF NOT EXISTS holdfast_name_owner (name TEXT PRIMARY KEY, owner INTEGER NOT NULL)'
        await database.run({ text, values: [] })
      }
      const text = 'INSERT OR IGNORE INTO holdfast_name_owner (name, owner) VALUES (?, ?)'
      await database.run({ text, values: [keyOf(name, 'owner'), namespaceLength] })
      return find(name)
    },
  }
}
