/**
 * Column names that differ from what the program expects. `row.sku` is `undefined` if the file says `SKU`, and a job that
 * filters on it would succeed with an empty result.
 */
import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import { editDistance } from '../../../core/errors/suggestion.ts'
import { Ambiguity } from './bad-record.ts'

/** Equal for `Unit Price`, `unit_price` and `unitPrice`. */
export const normalizeName = (name: string): string =>
  name
    .normalize('NFKC')
    .toLowerCase()
    .replace(/[\s_-]/g, '')

/** Finds a name so close to the wanted one that it tells nothing else, even if it is a cell of a record. */
export function findNearSpelling(wanted: string, names: readonly string[]): string | undefined {
  const target = normalizeName(wanted)
  const editsMax = Math.min(2, Math.floor(target.length / 3))
  return names.find((name) => {
    const candidate = normalizeName(name)
    if (Math.abs(candidate.length - target.length) > editsMax) return false
    return editDistance(target, candidate) <= editsMax
  })
}

/** @param names from a schema. The first row of a CSV file may be a record, and must not be shown. */
export function missingColumnError(path: string, name: string, names: readonly string[]): Error {
  const available = `"${names.slice(0, 30).join('", "')}"`.slice(0, 500)
  return new SchemaMismatchError(`${path} has no column "${name}"; it has ${available}`)
}

/** Returns a proxy of the record, and the property names that have been read through it. */
export function trackReads(record: object): { proxy: object; names: ReadonlySet<string | symbol> } {
  const names = new Set<string | symbol>()
  const proxy = new Proxy(record, {
    get(target, name) {
      names.add(name)
      return Reflect.get(target, name)
    },
  })
  return { proxy, names }
}

/** Finds a missing name that was read, while a similarly spelled column was not. */
export function findMisspelling(
  record: object,
  read: ReadonlySet<string | symbol>,
): Ambiguity | undefined {
  const unread = Object.keys(record).filter((column) => !read.has(column))
  for (const name of read) {
    if (typeof name !== 'string' || name in record) continue
    const meant = unread.find((column) => normalizeName(column) === normalizeName(name))
    if (meant === undefined) continue
    return new Ambiguity(
      `your function reads the column "${name}", which the header spells "${meant}"; name it in the option types or columns, which accept any letter case`,
    )
  }
  return undefined
}
