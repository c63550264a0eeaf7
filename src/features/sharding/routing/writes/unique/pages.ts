/** Looks for clashes of an INSERT's rows a page at a time, because an entry takes about a kilobyte. */
import type { UniqueIndex } from '../../../query/unique-indexes.ts'
import { type List, pagesOf } from '../../../sql/list.ts'
import type { Insert } from '../../../sql/syntax/tree.ts'
import type { Parts, RoutedCall } from '../../call.ts'
import { constantOf, storedPart } from '../../values.ts'
import { targetOf } from '../find-keys.ts'
import type { NewRow } from '../new-rows.ts'
import { fits } from '../stored-keys.ts'
import { type Clash, compactEntriesSql, findClash, findRepeated, placeText } from './clashes.ts'
import type { Entry } from './entries.ts'
import { cellOf } from './values.ts'

export interface Proposal {
  /** It may lack the parts for which these rows have no values. */
  readonly index: UniqueIndex
  readonly entries: readonly (Entry | undefined)[]
}

const rowsPerPage = 1_000
const exactTypes = /^(?:(?:tiny|small|medium|big)?int(?:eger)?|uuid)\b(?!.*\[)/

const knownEntries = ({ entries }: Proposal) => entries.filter((entry) => entry !== undefined)
const partsOf = ({ elements, condition }: UniqueIndex): string =>
  String([...elements.map(({ sql }) => sql), condition?.sql])

function areInOnePlace(rows: List<NewRow>): boolean {
  const first = placeText(rows.at(0) as NewRow)
  for (const row of rows) if (placeText(row) !== first) return false
  return true
}

/** Whether an integer or UUID of the index tells all rows apart. Only the database can compare other types. */
function haveDistinctIds(call: RoutedCall, insert: Insert, index: UniqueIndex, rows: List<NewRow>) {
  const { schema } = call.plan
  const input = index.inputs.find(
    ({ name, type }) =>
      exactTypes.test(type) &&
      index.elements.some(({ column, operator }) => column === name && operator === '='),
  )
  if (!input) return false
  const kind = input.type === 'uuid' ? 'uuid' : 'integer'
  const hashes = new BigUint64Array(rows.length)
  let at = 0
  for (const row of rows) {
    const cell = cellOf(schema, insert, row, input.name)
    const id = cell && storedPart(constantOf(cell.expression, call.request.values, kind), kind)
    // MySQL may cut an id to fit its column.
    if (id === undefined || (!schema.isPostgres && !fits(id, input.type))) return false
    const number = typeof id === 'string' ? BigInt(`0x${id.replaceAll('-', '')}`) : id
    hashes[at++] = number ^ (number >> 64n)
  }
  return hashes.sort().every((hash, position) => hash !== hashes[position - 1])
}

export async function findClashOfRows(
  call: RoutedCall,
  insert: Insert,
  rows: List<NewRow>,
  propose: (page: readonly NewRow[]) => Promise<Proposal>,
): Promise<Clash | undefined> {
  const use = targetOf(call.plan, insert)
  const search = (proposal: Proposal) =>
    findClash(call, use, proposal.index, knownEntries(proposal))
  let index: UniqueIndex | undefined
  for (const page of pagesOf(rows, rowsPerPage)) {
    const proposal = await propose(page)
    if (knownEntries(proposal).length === 0) continue
    index ??= proposal.index
    // Entries with different parts cannot be compared.
    if (partsOf(index) !== partsOf(proposal.index)) return search(await propose([...rows]))
    const clash = await search(proposal)
    if (clash) return clash
  }
  if (!index || rows.length <= rowsPerPage || areInOnePlace(rows)) return undefined
  if (haveDistinctIds(call, insert, index, rows)) return undefined
  const tables: Parts[] = []
  for (const page of pagesOf(rows, rowsPerPage)) {
    const entries = knownEntries(await propose(page))
    if (entries.length > 0) tables.push(compactEntriesSql({ plan: call.plan, use, index }, entries))
  }
  return findRepeated(call, use, index, tables, (rows.at(0) as NewRow).key)
}
