/**
 * The second argument of `invalidate`.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireList } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { CacheContext } from '../context.ts'
import { type CacheKey, toTagKey } from '../entries/keys.ts'

/** The entries that `invalidate` removes. */
export interface CacheSelection {
  /**
   * Up to 10_000 keys.
   * @defaultValue none
   */
  readonly keys?: readonly CacheKey[] | undefined
  /**
   * Up to 10_000 tags. Every entry with one of them is removed.
   * @defaultValue none
   */
  readonly tags?: readonly string[] | undefined
}

const names = optionNames<CacheSelection>({ keys: true, tags: true }, { key: 'keys', tag: 'tags' })
const listMax = 10_000

/** @returns the distinct stored keys. @throws {InvalidArgumentError} */
export function resolveSelection(
  { node, name }: CacheContext,
  selection: CacheKey | CacheSelection,
  requireKey: (key: CacheKey) => string,
): readonly string[] {
  if (typeof selection !== 'object' || selection === null) return [requireKey(selection)]
  const subject = `invalidate() of the cache "${name}"`
  if (Symbol.iterator in selection || !('keys' in selection || 'tags' in selection))
    throw new InvalidArgumentError(
      `${subject} got neither keys nor tags; expected a key, or { keys, tags }`,
    )
  checkOptionNames(node, subject, selection, names)
  const { keys = [], tags = [] } = selection
  for (const [option, list] of Object.entries({ keys, tags }))
    if (!Array.isArray(list) || list.length > 0)
      requireList(`${option} of ${subject}`, list, listMax)
  return [
    ...new Set([
      ...Array.from(keys, requireKey),
      ...Array.from(tags, (tag) => toTagKey(node.runtime, name, tag)),
    ]),
  ]
}
