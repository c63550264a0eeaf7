import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createAppendNotifier } from '../../../../src/drivers/postgres/logs/entries.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

it('merges the notifications of frequent batches, and does not delay those of single entries', () =>
  inVirtualTime(async (_, runtime) => {
    const sent = []
    const query = async (_text, [channel, payload]) => payload && sent.push(`${channel} ${payload}`)
    const notify = createAppendNotifier({ query }, runtime)
    for (let count = 0; count < 10; count++) await notify('a', [0])
    expect(sent.splice(0)).toHaveLength(10)

    for (const partition of [1, 2, 3]) await notify('a', [0, partition])
    await notify('b', [7])
    expect(sent.splice(0)).toEqual(['a e 0,1', 'b e 7'])
    await sleep(runtime.timers, 50)
    expect(sent).toEqual(['a e 0,2,3'])
  }))
