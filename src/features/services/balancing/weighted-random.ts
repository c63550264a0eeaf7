/**
 * Weighted random choice. It is stateless, and follows the weights on average.
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Endpoint } from '../endpoint.ts'
import { type AliasTable, aliasTable, drawOnce } from './alias-table.ts'
import type { Picker } from './picker.ts'

export function weightedRandomPicker(random: RandomSource): Picker {
  let listed: readonly Endpoint[] = []
  let table: AliasTable | undefined

  function draw(exclude: ReadonlySet<string> | undefined): Endpoint | undefined {
    if (table === undefined) return undefined
    for (let attempt = 0; attempt < 8; attempt++) {
      const endpoint = listed[table.draw(random.fraction('balancing'))]
      if (endpoint !== undefined && !exclude?.has(endpoint.id)) return endpoint
    }
    const share = random.fraction('balancing')
    const weights = listed.map(({ id, weight }) => (exclude?.has(id) ? 0 : weight))
    return listed[drawOnce(weights, share) ?? table.draw(share)]
  }

  return {
    name: 'weighted-random',
    update(endpoints) {
      listed = endpoints.filter(({ weight }) => weight > 0)
      table = listed.length === 0 ? undefined : aliasTable(listed.map(({ weight }) => weight))
    },
    pick(exclude) {
      const endpoint = draw(exclude)
      return endpoint && { endpoint, finish() {} }
    },
  }
}
