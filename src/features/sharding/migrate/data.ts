/**
 * Queries and writes between DDL. They use the migration's connections, so they see its schema, also before the first start.
 * No bucket moves during a migration, so they need no fence.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { readKeyKinds } from '../database/catalog.ts'
import type { Bucket } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import { guardSetting, readOnlyCopies } from '../guard/settings.ts'
import { createRouter, type Router } from '../map/router.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import { bucketsAt } from '../map/shard-map.ts'
import { isLastValueCall } from '../pool/statement-facts.ts'
import type { ReadScope, ReadShards, ReadTarget, ShardAccess } from '../pool/types.ts'
import { catalogOf } from '../query/query-catalog.ts'
import { executeStatement } from '../routing/execute.ts'
import { sqlClients } from '../sql/pool/clients.ts'
import type { Send, SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { render } from '../sql/syntax/render.ts'
import type { ParsedStatement, Query, Write } from '../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { type ConnectedShard, engineOf } from './connections.ts'
import { completeCopies, writeBroadcast } from './copies/broadcast.ts'
import { withGuard } from './copies/row-events.ts'
import { type Draft, openHistory, requireDefaultDatabase } from './draft.ts'
import { firstTable } from './history/state.ts'
import { sendToHistory } from './history/statements.ts'

type Statement = ParsedStatement<Query | Write>

/** Empty while the table or its key is not complete. */
async function findKinds(shard: Shard, table: string, keys: readonly string[]) {
  return shard
    .read(readKeyKinds(shard, new Map([[table, keys]]), []))
    .catch((error: unknown) => (error instanceof ConfigurationError ? [] : Promise.reject(error)))
}

/** A router for the schema inside this migration. There may be no shard map yet, so it makes one that is never stored. */
async function readRouter(draft: Draft): Promise<Router> {
  const { home, owners, splits, members } = draft
  const set = { ...draft.set, shards: new Map(members.map((shard) => [shard.name, shard])) }
  let kinds = draft.map?.kinds ?? []
  for (const [table, keys] of set.logicalTables)
    if (kinds.length === 0) kinds = await findKinds(home, firstTable(set, table), keys)
  const tableShards = []
  for (const { table, names, keys } of set.tableShards.values())
    tableShards.push({
      table,
      names,
      rule: '',
      kinds: await findKinds(home, firstTable(set, table), keys),
    })
  const map = {
    format: 1,
    placement: '',
    kinds,
    tables: [],
    tableShards,
    owners,
    isEnrolled: true,
  } as const
  const router = createRouter(set, { map: { ...map, ...(splits && { splits }) }, version: 0n })
  // The records may need a connection that the migration holds.
  return { ...router, refreshTables: () => undefined }
}

/** Sends the parts of one statement, unless it needs a generated id that their database does not know. */
function statementSender(draft: Draft, { tree }: Statement): Draft['sender'] {
  const needsLastValue = descendants(tree).some(
    (node) => node.kind === 'call' && isLastValueCall(node),
  )
  const { lastInsertedIn: previous = new Set([draft.home]) } = draft
  const reached = new Set<ConnectedShard>()
  return (shard) => async (request) => {
    if (needsLastValue && (previous.size > 1 || !previous.has(shard)))
      throw unsupportedSql(
        `The last generated id is not known in "${shard.name}"`,
        'Select the id with a subquery, or insert the row with a constant id',
      )
    if (tree.kind === 'insert') draft.lastInsertedIn = reached.add(shard)
    return draft.sender(shard)(request)
  }
}

/** Lets the pool's routing run on the migration's connections. Writes go through `sender`, which adds them to the draft. */
function createAccess(draft: Draft, router: Router, sender: Draft['sender']): ShardAccess {
  const { set, home, holders, owners } = draft
  const owned: Bucket = { state: 'owned', peer: '', moveId: '' }
  const groupsOf = (keys: readonly CanonicalKey[]) =>
    holders
      .map((shard) => ({
        shard,
        send: sender(shard),
        keys: keys.filter((key) => owners[router.bucketOf(key)] === shard.name),
      }))
      .filter((group) => group.keys.length > 0)
  function shardsOf(scope: ReadScope): readonly ConnectedShard[] {
    if (scope === 'all') return holders
    if (scope === 'any' || scope.length === 0) return holders.slice(0, 1)
    return groupsOf(scope).map(({ shard }) => shard)
  }
  function targetOf(shard: ConnectedShard): ReadTarget {
    const buckets = new Map(bucketsAt(owners, shard.name).map((bucket) => [bucket, owned]))
    const holdings = { buckets, version: 0, isMoving: false, placement: '' }
    const view = { ...holdings, shard, validUntilMs: Infinity }
    return { view, use: (inner) => shard.use(inner, { isAutocommit: false }) }
  }
  const read: ReadShards = (scope, work) => work(shardsOf(scope).map(targetOf))
  return {
    router,
    client: sqlClients[engineOf(set)],
    keys: [],
    holdsConnections: true,
    isAtomic: true,
    read,
    readPrimary: read,
    write: (keys, work) => work(groupsOf(keys)),
    writeOne: (key, request) => (groupsOf([key])[0] as { send: Send }).send(request),
    broadcast: (request) => writeBroadcast(draft, (source) => sender(source)(request)),
    unsharded(request, isWrite) {
      if (!isWrite) return home.send(request)
      requireDefaultDatabase(set)
      return sender(home)(request)
    },
    tableless: home.send,
  }
}

/** An UPDATE or DELETE of one sharded table can run on each physical table, however many keys it changes. */
function perTableRequests(
  { set, home }: Draft,
  statement: Statement,
  request: SqlRequest,
  userFunctions: { has(name: string): boolean },
): SqlRequest[] | undefined {
  const { tree } = statement
  if (tree.kind !== 'update' && tree.kind !== 'delete') return undefined
  if (tree.limit || tree.with || tree.from || tree.table.schema) return undefined
  const { table } = tree
  const { name } = table.name
  const shardKey = set.logicalTables.get(name)
  const split = set.tableShards.get(name)
  const keys = [...(shardKey ?? []), ...(split?.keys ?? [])].map((key) => key.toLowerCase())
  const assigned = tree.assignments.flatMap(({ columns }) =>
    columns.map(({ path }) => path.at(-1)?.name.toLowerCase() ?? ''),
  )
  const nodes = descendants(tree)
  const isShared = (call: string) =>
    userFunctions.has(call) || (call === 'nextval' && set.guard !== false)
  /** Whether the node means the same in one physical table as in the whole table. */
  function isLocal(node: SyntaxNode): boolean {
    if (node === table) return true
    if (node.kind === 'table')
      return set.broadcast.includes(node.name.name) && node.alias?.name !== name
    return node.kind === 'call' ? !isShared(node.name) : node.kind !== 'variable'
  }
  const movesRows = assigned.some((column) => keys.includes(column))
  if (!shardKey || movesRows || !nodes.every(isLocal)) return undefined
  const qualifiers = nodes.flatMap((node) =>
    'path' in node ? (node.path.at(node.kind === 'star' ? -1 : -2) ?? []) : [],
  )
  const spans = [
    table,
    ...qualifiers.filter((qualifier) => !table.alias && qualifier.name === name),
  ]
  return (split?.names ?? [name]).map((physical) => {
    const edits = spans.map(({ start, end }) => ({
      start,
      end,
      text: home.dialect.quote(physical),
    }))
    return { ...request, ...render(statement, request.values, edits) }
  })
}

export async function executeData(
  draft: Draft,
  statement: Statement,
  request: SqlRequest,
): Promise<SqlResult> {
  if (openHistory(draft))
    return sendToHistory(draft, { ...request, text: statement.text }, statement.tree)
  draft.requireNoResharding()
  const { set, home } = draft
  draft.router ??= await readRouter(draft)
  const named = descendants(statement.tree).flatMap((node) =>
    node.kind === 'table' ? node.name.name : [],
  )
  if (named.some((table) => set.broadcast.includes(table))) await completeCopies(draft)
  const sender = statementSender(draft, statement)
  const access = createAccess(draft, draft.router, sender)
  // It waits for all databases, because the next statement needs their connections.
  const { userFunctions } = await access.read('all', catalogOf(draft.router).get)
  const requests = perTableRequests(draft, statement, request, userFunctions)
  if (requests === undefined) {
    // Routing needs the key columns, so this throws if they are missing or have another kind.
    for (const [table, keys] of set.logicalTables)
      if (named.includes(table))
        await home.read(
          readKeyKinds(home, new Map([[firstTable(set, table), keys]]), draft.router.kinds),
        )
  }
  return protectCopies(draft, statement, async () => {
    if (requests === undefined) return executeStatement(access, statement, request)
    const results = []
    for (const shard of draft.holders)
      for (const part of requests) results.push(await sender(shard)(part))
    return access.client.combine(results)
  })
}

/** A write to another table must not reach a broadcast table through a trigger. Nor may this process write one that it does not list. */
function protectCopies(
  { set, map, home, members }: Draft,
  { tree }: Statement,
  execute: () => Promise<SqlResult>,
): Promise<SqlResult> {
  const nodes = descendants(tree)
  const targets = nodes.flatMap((node) => ('returning' in node ? node.table.name.name : []))
  const isBroadcast = targets.every((table) => set.broadcast.includes(table))
  // In the shard map, a broadcast table is one without key columns.
  const hasCopies = map?.tables.some(([, keys]) => keys.length === 0)
  if (isBroadcast || set.guard === false || !hasCopies) return execute()
  return withGuard(members, [guardSetting(home.dialect, 'keys', readOnlyCopies(set))], execute)
}
