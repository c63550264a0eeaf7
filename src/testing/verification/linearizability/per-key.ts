/** Models many independent objects of one kind, identified by key. */
import type { Model } from './model.ts'

export interface Keyed<Input> {
  readonly key: string
  readonly input: Input
}

/** Applies a model to each key separately. The key replaces the model's own partitioning. */
export function perKey<State, Input, Output>(
  model: Model<State, Input, Output>,
): Model<State, Keyed<Input>, Output> {
  const { name, initial, equal, hash, reads, overwrites, conflict, describe } = model
  return {
    name,
    initial,
    equal,
    hash,
    step: (state, { input }, output) => model.step(state, input, output),
    partition: ({ key }) => key,
    ...(reads === undefined ? {} : { reads: ({ input }, output) => reads(input, output) }),
    ...(overwrites === undefined ? {} : { overwrites: ({ input }) => overwrites(input) }),
    ...(conflict === undefined
      ? {}
      : {
          conflict: (operations) =>
            conflict(operations.map((op) => ({ ...op, input: op.input.input }))),
        }),
    ...(describe === undefined
      ? {}
      : {
          describe: ({ key, input }, output) =>
            key === '' ? describe(input, output) : `${key}: ${describe(input, output)}`,
        }),
  }
}
