/**
 * The options and the report of `reencrypt`.
 */
import type { Driver } from '../../../core/ports/driver.ts'
import type { Waiting } from '../../../core/ports/node.ts'

export interface ReencryptOptions extends Waiting {
  /**
   * Only counts, and rewrites nothing.
   * @defaultValue false
   */
  readonly check?: boolean | undefined
  /** Up to 1_000 databases besides the node's in which participants, commits, `keep` or workflow steps store results. */
  readonly databases?: readonly Driver<'database'>[] | undefined
  /** Kinds to leave out of `unchecked`, because you have dealt with them. */
  readonly ignore?: readonly string[] | undefined
}

export interface RotationReport {
  /**
   * `needed`: a stored value needs a secret other than the first. `unknown`: none was found, but `unchecked` is not empty.
   * `unused`: only backups can still need them.
   */
  readonly oldSecrets: 'needed' | 'unknown' | 'unused'
  /** How many values need each older secret. `index` is its place in `secrets`, and is absent if it is missing there. */
  readonly secrets: readonly {
    readonly keyId: string
    readonly index?: number
    readonly values: number
  }[]
  /** The kinds of which values were found. */
  readonly kinds: readonly RotatedKind[]
  /** What has been encrypted in this namespace, and could not be inspected. */
  readonly unchecked: readonly { readonly kind: string; readonly reason: string }[]
}

export interface RotatedKind {
  readonly kind: string
  readonly about: string
  readonly checked: number
  readonly rewritten: number
  /** Values that still need a secret other than the first. */
  readonly remaining: number
  /** When they stop needing it, if they cannot be rewritten. */
  readonly until?: string
}
