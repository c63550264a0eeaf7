/**
 * One thing that needs attention, as the overview lists it.
 */
import type { WorkRef } from '../../work/types.ts'

export interface Finding {
  readonly tone: 'bad' | 'warn'
  /** The impact, as a number and its label. */
  readonly hurt: readonly [number: string, of: string]
  readonly title: string
  readonly why: string
  /** What to do about it. */
  readonly remedy?: string
  /** A list of stored work, which takes the place of `at`. */
  readonly work?: WorkRef & { readonly status?: string | undefined }
  /** The page and object to link to. */
  readonly at: readonly [page: string, id?: string]
}
