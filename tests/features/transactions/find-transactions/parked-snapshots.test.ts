/** The console shows a parked transaction until it is resolved, whichever process parked it. */
import { expect, it } from 'vitest'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const kinds = {
  sagas: (node, last) =>
    saga(node, 'order', { version: 1 })
      .step('pay', { run: () => {}, pivot: true })
      .step('ship', { run: last }),
  commits: (node, last) =>
    tcc(node, 'order', { version: 1 }).step('ship', { try() {}, confirm: last, cancel() {} }),
}

function observed(another, section, last) {
  const sections = new Map()
  const snapshot = (name, read) => {
    sections.set(name, read)
    return () => {}
  }
  const node = another({ observe: [{ snapshot }] })
  /** The ids that the last of so many snapshots shows as parked. */
  async function parkedAfter(snapshots) {
    let recent = []
    for (let taken = 0; taken < snapshots; taken += 1) {
      await sleep(node.runtime.timers, 1_000)
      recent = (await sections.get(section)()).recent
    }
    return recent.filter(({ status }) => status === 'parked').map(({ id }) => id)
  }
  return { node, order: kinds[section](node, last), parkedAfter }
}

const failing = (input) => (input === 'stuck' ? refuse('no courier') : null)

async function park({ node, order }) {
  await node.start()
  await order.begin('stuck', { id: 'stuck' })
  await sleep(node.runtime.timers, 900_000)
}

it.each(Object.keys(kinds))('%s: a later process shows it until it is resolved', (section) =>
  withNode(async ({ another }) => {
    const first = observed(another, section, failing)
    await park(first)
    expect(await first.parkedAfter(2)).toEqual(['stuck'])
    await first.node.stop()
    const second = observed(another, section, failing)
    await second.node.start()
    expect(await second.parkedAfter(2)).toEqual(['stuck'])
    expect(await second.order.force('stuck', 'shipped by hand')).toBe(true)
    expect(await second.parkedAfter(10)).toEqual([])
    await second.node.stop()
  })(),
)

it.each(Object.keys(kinds))('%s: a process that was already running finds it', (section) =>
  withNode(async ({ another }) => {
    const [first, second] = [1, 2].map(() => observed(another, section, failing))
    await second.node.start()
    expect(await second.parkedAfter(2)).toEqual([])
    await park(first)
    await first.node.stop()
    expect(await second.parkedAfter(35)).toEqual(['stuck'])
    await second.node.stop()
  })(),
)

it(
  'sagas that end later do not push it out, nor hide it from the scan',
  withNode(async ({ another }) => {
    const first = observed(another, 'sagas', failing)
    await park(first)
    await Promise.all(
      Array.from({ length: 510 }, (_, n) => first.order.run('fine', { id: `a${n}` })),
    )
    expect(await first.parkedAfter(1)).toEqual(['stuck'])
    await first.node.stop()
    const second = observed(another, 'sagas', failing)
    await second.node.start()
    expect(await second.parkedAfter(3)).toEqual(['stuck'])
    await second.node.stop()
  }),
)
