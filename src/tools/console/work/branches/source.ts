/**
 * Orphaned branches in the node's `database`: tried TCC branches and prepared XA branches whose second phase has not come.
 * Only their coordinator knows the decision, so the console offers no action.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { oldMs } from '../../../../core/primitives/decision/attention/attention.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import {
  listTriedMarkers,
  orNoRows,
  type Query,
} from '../../../../features/transactions/participant/tried-markers.ts'
import { parseBranch } from '../../../../features/transactions/two-phase-commit/resources.ts'
import { comparePointers, type Pointer, parseCursor } from '../decisions/entries.ts'
import { emptySource } from '../empty-source.ts'
import { withNamespaceFilter } from '../namespace-filter.ts'
import { findStore, readEach } from '../stores.ts'
import type { WorkDetail, WorkEntry, WorkName, WorkSource, WorkStatus } from '../types.ts'

const status = 'orphaned'
const statuses: readonly WorkStatus[] = [{ status, tone: 'bad', actions: [] }]
/** A prepared transaction has only a digest of its name, so all are listed under this one. */
const xaName = '(XA)'
const namesMax = 1_000
const listedMax = 1_000
/** A branch of unknown age is orphaned once this console has seen it for so long. */
const watchMs = 10_000

type Orphan = WorkEntry & { readonly atMs: number }

interface Orphans {
  /** Oldest first. */
  readonly entries: readonly Orphan[]
  readonly isPartial: boolean
}

export async function openBranchSource(node: HoldfastNode): Promise<WorkSource> {
  const database = await findStore(node, 'database')
  return database === undefined
    ? emptySource(statuses)
    : withNamespaceFilter(node, 'participant', createSource(node, database))
}

function createSource(node: HoldfastNode, database: DatabaseStore): WorkSource {
  const { clock } = node.runtime
  const prefix = `${node.namespace}/`
  const query: Query = async (text, ...values) => (await database.run({ text, values })).rows
  let firstSeen: ReadonlyMap<string, number> = new Map()

  async function readPrepared(): Promise<Orphans> {
    const prepared = await listPrepared(database, query)
    const nowMs = clock.wallMs()
    firstSeen = new Map(prepared.map(({ id }) => [id, firstSeen.get(id) ?? nowMs]))
    const entries: Orphan[] = []
    let isPartial = false
    for (const { id, ageMs } of prepared) {
      const [key = '', label = ''] = id.split(':')
      const knownMs = ageMs === undefined ? parseBranch({ key, label })?.startedAtMs : nowMs - ageMs
      const atMs = Math.floor(knownMs ?? firstSeen.get(id) ?? nowMs)
      const isAgeKnown = knownMs !== undefined
      const isOrphaned = nowMs - atMs >= (isAgeKnown ? oldMs : watchMs)
      if (isOrphaned)
        entries.push({ kind: 'branch', name: xaName, id, status, atMs, summary: 'prepared' })
      // A branch that is still being watched may turn out to be an orphan.
      else if (!isAgeKnown) isPartial = true
    }
    return { entries: entries.sort((a, b) => a.atMs - b.atMs), isPartial }
  }

  async function read(name: string): Promise<Orphans> {
    if (name === xaName) return readPrepared()
    const tried = await listTriedMarkers(query, prefix + name, clock.wallMs() - oldMs, listedMax)
    return {
      entries: tried.map((marker) => ({
        kind: 'branch',
        name,
        status,
        summary: 'tried',
        ...marker,
      })),
      isPartial: tried.length === listedMax,
    }
  }

  /** Skip-scans the markers, with one read for each participant. */
  async function readAll(): Promise<readonly (Orphans & { readonly name: string })[]> {
    const names = [xaName]
    const next = 'SELECT scope FROM holdfast_effects WHERE scope > ? ORDER BY scope LIMIT 1'
    const first = 'SELECT scope FROM holdfast_effects ORDER BY scope LIMIT 1'
    // A collation may ignore punctuation, so the scopes of a namespace need not be adjacent.
    let [row] = await query(first).catch(orNoRows)
    for (let count = 0; row !== undefined && count < namesMax; count += 1) {
      const scope = textOf(row.scope)
      if (scope.startsWith(prefix)) names.push(scope.slice(prefix.length))
      ;[row] = await query(next, scope)
    }
    const all = await readEach(names, async (name) => ({ name, ...(await read(name)) }))
    return row === undefined ? all : all.map((found) => ({ ...found, isPartial: true }))
  }

  return {
    statuses,
    names: async () =>
      (await readAll())
        .filter(({ entries, isPartial }) => entries.length > 0 || isPartial)
        .map(
          ({ name, entries, isPartial }): WorkName => ({
            name,
            isPartial,
            counts: { [status]: entries.length },
            examples: entries.slice(0, 1),
            actions: [],
          }),
        ),
    async list(name, page) {
      const { limit, fromMs = 0 } = page
      const cursor = parseCursor(page)
      const pointerOf = ({ id, atMs }: Orphan): Pointer => ({ key: id, atMs })
      const rest = (await read(name)).entries
        .filter((entry) => entry.atMs >= fromMs && comparePointers(cursor, pointerOf(entry)) < 0)
        .sort((a, b) => comparePointers(pointerOf(a), pointerOf(b)))
      const end = rest.length > limit ? rest[limit - 1] : undefined
      return { entries: rest.slice(0, limit), next: end && `${end.atMs}:${end.id}` }
    },
    find: async (id) =>
      (await readAll()).flatMap(({ entries }) => entries.filter((entry) => entry.id === id)),
    show: async (name, id) =>
      (await read(name)).entries.filter((entry) => entry.id === id).map(toDetail)[0],
    async act() {
      throw new InvalidArgumentError(
        'a branch has no action, because only its coordinator knows the decision; "work show" says how to end it',
      )
    },
  }
}

function toDetail(entry: Orphan): WorkDetail {
  const { name, id, atMs } = entry
  const [gid = '', branchId = ''] = id.split('/')
  const first =
    'Look for its transaction at the coordinator. If it is parked, failing or abandoned there, resolve it there, and the branch gets its decision.'
  const isPrepared = name === xaName
  const last = isPrepared
    ? 'It holds its locks. If the coordinator has no record of it, end it as its sibling branches ended, with "holdfast transactions end-branch".'
    : `It holds its reservation. If the coordinator has no record of it, end it as its sibling branches ended: POST the input of its try to the branch, with the query trans_type=tcc&gid=${gid}&branch_id=${branchId} and op=confirm or op=cancel.`
  const facts = [
    { label: 'Kind', text: isPrepared ? 'XA' : 'TCC' },
    ...(isPrepared ? [] : [{ label: 'Global id', text: gid }]),
    { label: isPrepared ? 'Prepared by' : 'Tried', atMs },
  ]
  return { ...entry, actions: [], values: [], facts, notes: [first, last] }
}

interface PreparedBranch {
  /** As `holdfast transactions end-branch` takes it. */
  readonly id: string
  /** MySQL and MariaDB do not tell. */
  readonly ageMs?: number
}

/** Reads the transactions that Holdfast has prepared in a database. It creates no table, and needs no definition. */
async function listPrepared(
  database: DatabaseStore,
  query: Query,
): Promise<readonly PreparedBranch[]> {
  if (database.dialect === 'sqlite') return []
  const all = database.dialect === 'postgres' ? onPostgres(query) : onMysql(query)
  return (await all).filter(({ id }) => /^h[fb]-/.test(id))
}

async function onPostgres(query: Query): Promise<readonly PreparedBranch[]> {
  const rows = await query(`SELECT gid, extract(epoch FROM now() - prepared)::float8 AS age
    FROM pg_prepared_xacts WHERE database = current_database()`)
  return rows.map(({ gid, age }) => ({ id: String(gid), ageMs: 1_000 * Number(age) }))
}

async function onMysql(query: Query): Promise<readonly PreparedBranch[]> {
  const rows = await query('XA RECOVER').catch(async (error: unknown) => {
    // MySQL asks for a privilege, which an application without XA has no reason to have.
    const [used] = await query('SELECT 1 AS one FROM holdfast_branch LIMIT 1').catch(orNoRows)
    if (used !== undefined) throw error
    return []
  })
  if (rows.length === 0) return []
  // It lists the whole server. The format of an xid names the database: see `drivers/mysql-family/branches.ts`.
  const [own] = await query('SELECT CRC32(DATABASE()) & 2147483647 AS format')
  return rows
    .filter(({ formatID }) => Number(formatID) === Number(own?.format))
    .map((row) => {
      const data = String(row.data)
      const length = Number(row.gtrid_length)
      return { id: `${data.slice(0, length)}:${data.slice(length)}` }
    })
}
