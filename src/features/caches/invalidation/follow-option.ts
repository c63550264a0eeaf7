/**
 * The option `follows` of a cache.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireFunction, requireList, shownValue } from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { type ChangeSource, sourceOf } from '../../table-changes/source.ts'
import type { TableChanges } from '../../table-changes/table-changes.ts'
import type { CacheKey } from '../entries/keys.ts'

/** Maps the key of a changed row to what a cache removes. If a function throws, the cache is cleared. */
export interface FollowedChanges {
  /** What `tableChanges` returned. */
  readonly changes: TableChanges<unknown>
  /**
   * Returns the cache key of a row, or a list of them.
   * @defaultValue the key of the row, unless `tag` is set
   */
  key?(key: string | readonly string[]): CacheKey | readonly CacheKey[]
  /**
   * Returns the tag of the entries that depend on a row, or a list of them.
   * @defaultValue no tag
   */
  tag?(key: string | readonly string[]): string | readonly string[]
}

export type Follows = readonly (TableChanges | FollowedChanges)[]

export interface Mapping extends Omit<FollowedChanges, 'changes'> {
  readonly source: ChangeSource
}

const names = optionNames<FollowedChanges>(
  { changes: true, key: true, tag: true },
  { keys: 'key', tags: 'tag' },
)

/** @throws {InvalidArgumentError} */
export function resolveFollows(
  node: MisuseContext,
  name: string,
  follows: Follows = [],
): readonly Mapping[] {
  if (!Array.isArray(follows) || follows.length > 0)
    requireList(`follows of the cache "${name}"`, follows, 100)
  return Array.from(follows, (item, index) => {
    const subject = `follows[${index}] of the cache "${name}"`
    const followed = (sourceOf(item) ? { changes: item } : item) as FollowedChanges
    const source = sourceOf(followed?.changes)
    if (source === undefined) {
      throw new InvalidArgumentError(
        `${subject} is ${shownValue(item)}; expected what tableChanges() returns, or { changes, key, tag }`,
      )
    }
    checkOptionNames(node, subject, followed, names)
    for (const option of ['key', 'tag'] as const)
      if (followed[option] !== undefined)
        requireFunction(`${option} of ${subject}`, followed[option])
    if (followed.key || followed.tag) return { ...followed, source }
    if (!source.hasListKey) return { source, key: String }
    throw new InvalidArgumentError(
      `${subject} has a list of columns as its key; expected { changes, key: (columns) => yourCacheKey }`,
    )
  })
}
