/**
 * A runtime whose way to the store can be cut, as if the store were on the far side of a network: what
 * is asked while it is cut is refused before it leaves, and hints do not arrive.
 */
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { SqlFile } from '../../../src/core/runtime/sql.ts'

export interface PartitionableRuntime {
  readonly runtime: Runtime
  cut(isPartitioned: boolean): void
}

export function partitionableRuntime(whole: Runtime): PartitionableRuntime {
  let isPartitioned = false
  const reach = (file: SqlFile): SqlFile => ({
    async run(batch) {
      if (isPartitioned) throw new UnavailableError('the store is out of reach')
      return file.run(batch)
    },
    listen: (topic, wake) =>
      file.listen(topic, () => {
        if (!isPartitioned) wake()
      }),
    close: () => file.close(),
  })
  return {
    runtime: {
      ...whole,
      sql: { open: async (options) => reach(await whole.sql.open(options)) },
    },
    cut(now) {
      isPartitioned = now
    },
  }
}
