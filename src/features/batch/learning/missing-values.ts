/**
 * Missing values in training. JavaScript turns `''` and `null` into 0 (`Number(cell)`, `cell * 2`, `z.coerce.number()`), and a
 * model would learn that zero. So a function is called again with `undefined` in place of each missing value: a coercion then
 * gives `NaN`, while a deliberate default such as `cell ?? 0` or `Number(cell) || 0` does not.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Schema } from '../../../core/values/schema.ts'

type Path = readonly string[]
type Fields = Record<string, unknown>

const depthMax = 4

export const isMissing = (value: unknown): boolean =>
  value === null || (typeof value === 'string' && value.trim() === '')

const hasFields = (value: unknown): value is Fields =>
  typeof value === 'object' &&
  value !== null &&
  (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype)

function hasMissing(value: unknown, depth = 0): boolean {
  if (typeof value === 'number') return false
  if (depth === depthMax || !hasFields(value)) return isMissing(value)
  if (Array.isArray(value)) return value.some((element) => hasMissing(element, depth + 1))
  for (const name in value) if (hasMissing(value[name], depth + 1)) return true
  return false
}

function missingPaths(value: unknown, path: Path = []): Path[] {
  if (isMissing(value)) return [path]
  if (path.length === depthMax || !hasFields(value)) return []
  return Object.keys(value).flatMap((name) => missingPaths(value[name], [...path, name]))
}

const valueAt = (item: unknown, path: Path): unknown =>
  path.reduce((value, name) => (value as Fields | undefined)?.[name], item)

/** Copies only what lies on the paths. */
function replaceAt(item: unknown, paths: readonly Path[], by: unknown): unknown {
  const copyOf = (value: unknown) => (Array.isArray(value) ? [...value] : { ...(value as Fields) })
  const root: Fields = { item }
  const copies = new Set<unknown>()
  for (const path of paths) {
    let parent = root
    let name = 'item'
    for (const next of path) {
      if (!copies.has(parent[name])) parent[name] = copyOf(parent[name])
      parent = parent[name] as Fields
      copies.add(parent)
      name = next
    }
    parent[name] = by
  }
  return root.item
}

/** @param valuesOf the features and the label of an item. @throws {InvalidArgumentError} one is a coerced missing value. */
export function requireNoCoercion<Item>(
  item: Item,
  valuesOf: (item: Item) => readonly unknown[],
): void {
  if (!hasMissing(item)) return
  function givesNaN(paths: readonly Path[], by: unknown): boolean | undefined {
    try {
      return valuesOf(replaceAt(item, paths, by) as Item).some(Number.isNaN)
    } catch {
      return undefined // the function calls a method of the value; the caller tries a text next
    }
  }
  const paths = missingPaths(item)
  if (givesNaN(paths, undefined) === false) return
  const path = paths.find(
    (candidate) => givesNaN([candidate], undefined) ?? givesNaN([candidate], 'NaN'),
  )
  if (path === undefined) return
  throw new InvalidArgumentError(
    `"${path.join('.')}" is missing, and would count as 0; skip such records with skipMax, or give a default as in Number(value) || 0`,
  )
}

/** The same schema, but a missing value that it coerces to 0 comes out as `NaN`, which is refused if it is used. */
export function withoutCoercion(schema: Schema<unknown>): Schema<unknown> {
  const standard = schema['~standard']
  const outputOf = async (record: unknown) => {
    const result = await standard.validate(record)
    return result.issues ? undefined : result.value
  }
  async function validateWithMissing(record: unknown) {
    const result = await standard.validate(record)
    if (result.issues) return result
    const coerced: Path[] = []
    for (const path of missingPaths(record)) {
      const outputFor = async (by: unknown) =>
        valueAt(await outputOf(replaceAt(record, [path], by)), path)
      if (valueAt(result.value, path) !== 0) continue
      // A default would also give 0 for `undefined`, and only a coercion turns the text `1` into 1.
      if ((await outputFor(undefined)) !== 0 && (await outputFor('1')) === 1) coerced.push(path)
    }
    return { value: replaceAt(result.value, coerced, Number.NaN) }
  }
  const validate = (record: unknown) =>
    hasMissing(record) ? validateWithMissing(record) : standard.validate(record)
  return { '~standard': { ...standard, validate } }
}
