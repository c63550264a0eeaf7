/** A mutex without tokens or owners: any process may release it. */
import type { Model } from '../linearizability/model.ts'

export interface MutexInput {
  readonly type: 'acquire' | 'release'
}

/** `false` if an acquire failed because the lock was held. It is ignored for a release. */
export type MutexOutput = boolean

/** The model of a lock without owners or tokens. */
export function mutex(): Model<boolean, MutexInput, MutexOutput> {
  return {
    name: 'mutex',
    initial: false,
    step(held, { type }, output) {
      if (type === 'acquire' && output === false) return held ? held : undefined
      return held === (type === 'release') ? !held : undefined
    },
    reads: ({ type }, output) => type === 'acquire' && output === false,
    equal: Object.is,
    hash: (held) => (held ? 1 : 0),
    describe: ({ type }, output) => (output === false ? `${type} → refused` : type),
  }
}
