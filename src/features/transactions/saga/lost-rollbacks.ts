/**
 * If the store loses the start of a rollback, the saga goes forward again. A `branch` then refuses the step that it has
 * compensated. DTM's barrier reports success, so the saga would commit without that step's effect.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { SagaPlan } from './definition.ts'

/** Only the response of a callee shows whether it is a `branch`. */
export function unsafeCalleeError(
  { name, steps }: SagaPlan,
  { capabilities }: RecordStore,
): CapabilityMissingError | undefined {
  if (capabilities.forgets === 'never') return undefined
  const foreign = steps.find(
    ({ compensate, remote }) => compensate === 'remote' && remote?.reportsState?.() === false,
  )
  if (foreign === undefined) return undefined
  return new CapabilityMissingError(
    `step "${foreign.name}" of saga "${name}" calls a service that is no branch(), so the saga needs records that are never forgotten, and this engine forgets ${capabilities.forgets}; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'forgets' } },
  )
}
