import { expect, it } from 'vitest'
import { formatDetail } from '../../../../src/tools/cli/work/format.ts'

it('names the child of a step, so that a command can act on it', () => {
  const link = { kind: 'workflow', name: 'ship', id: 'order/o/shipping@1' }
  const text = formatDetail({
    kind: 'workflow',
    name: 'order',
    id: 'o',
    status: 'running',
    facts: [],
    values: [],
    timeline: [{ type: 'child', label: 'shipping', status: 'parked', link }],
  })
  expect(text).toContain('child  shipping  parked  (workflow ship order/o/shipping@1)')
})
