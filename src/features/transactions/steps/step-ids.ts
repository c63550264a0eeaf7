/**
 * The ids that keep the steps of two transactions apart. Participants store them, so their formats never change.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { deriveGid, stepIdSuffix } from '../../../core/primitives/remote-branch/ids.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** The limit for the id of a transaction, job or message, which is often the id of the step that starts it. */
const idLengthMax = 200

/** Test nodes repeat their random numbers, so their salt is mixed in. */
const withSalt = ({ idSuffix }: Runtime, gid: string): string =>
  idSuffix === undefined ? gid : deriveGid(gid, idSuffix)

export const randomGid = (runtime: Runtime): string => withSalt(runtime, runtime.random.id('gid'))

/** @param identity what a repeated call has in common with a transaction that the log has lost. */
export function createGid(
  runtime: Runtime,
  { capabilities }: RecordStore,
  identity: () => readonly string[],
): string {
  return capabilities.forgets === 'never'
    ? randomGid(runtime)
    : withSalt(runtime, deriveGid(...identity()))
}

/** @param path such as `place/order-7/stock`. */
export function toStepId(
  { idSuffix = '' }: Runtime,
  path: string,
  gid: string | undefined,
): string {
  const id = path + idSuffix + stepIdSuffix(gid)
  if (gid === undefined || id.length <= idLengthMax) return id
  return `${id.slice(0, idLengthMax - 33).toWellFormed()}~${deriveGid(id)}`
}

/** The first phase has the id itself. Other systems store these keys, so their format never changes. */
export function toIdempotencyKey(id: string, phase: 'undo' | 'confirm' | 'cancel'): string {
  const key = `${id}/${phase}`
  return key.length <= idLengthMax ? key : `${deriveGid(id)}/${phase}`
}
