/**
 * A rolling deploy under load, for any feature of `features.mjs` on any platform. Each process is replaced by one with an
 * empty folder and new ports, as soon as the last replacement has started. No call may fail, and no confirmed write be lost.
 *
 * The platform has `sleep(ms)`, `address(name)`, and `start({ feature, name, generation, addresses })`, which gives an object
 * with `call(command, ...arguments)`.
 */
import { expect } from 'vitest'
import { features } from './features.mjs'

export async function rollingDeploy(platform, feature, { size } = {}) {
  const { names, admit, dismiss, mayMiss, listsMembers, ...given } = features[feature]
  const slots = ['a', 'b', 'c'].slice(0, size ?? given.size ?? 3)
  const addresses = {}
  for (const name of slots.flatMap((slot) => [`${slot}1`, `${slot}2`]))
    addresses[name] = await platform.address(name)
  async function start(slot, generation) {
    const name = `${slot}${names === 'new' ? generation : 1}`
    return { name, ...(await platform.start({ feature, name, generation, addresses })) }
  }

  const serving = await Promise.all(slots.map((slot) => start(slot, 1)))
  const load = startLoad(platform, serving)
  for (const slot of slots) {
    await load.further(4)
    const [predecessor, ...staying] = serving
    const retire = async () => {
      serving.shift()
      await load.drained()
    }
    if (names === 'fixed') {
      await retire()
      await predecessor.call('stop')
      serving.push(await start(slot, 2))
      continue
    }
    const step = { predecessor, staying, successor: await start(slot, 2) }
    await admit?.(step)
    await retire()
    await dismiss?.(step)
    serving.push(step.successor)
    await predecessor.call('stop')
  }
  await load.further(4)
  const { confirmed, failures } = await load.end()
  expect(failures).toEqual([])

  // Some features converge only eventually.
  async function eventually(look, expected) {
    for (let attempt = 0; attempt < 20; attempt++) {
      if (`${await look()}` === `${expected}`) return
      await platform.sleep(500)
    }
    expect(await look()).toEqual(expected)
  }
  for (const process of serving) {
    async function missing() {
      const found = await Promise.all(confirmed.map((write) => process.call('has', ...write)))
      return confirmed.flatMap(([key], index) => (found[index] ? [] : key))
    }
    // All that was written after the deploy must be in a cache, too.
    const late = confirmed.slice(-2).map(([key]) => key)
    await eventually(
      async () => (await missing()).filter((key) => !mayMiss || late.includes(key)),
      [],
    )
    if (listsMembers)
      await eventually(
        () => process.call('members'),
        serving.map(({ name }) => name),
      )
  }
  await Promise.all(serving.map((process) => process.call('stop')))
}

/** Writes a new key again and again, through the processes in turn. */
function startLoad(platform, serving) {
  const [confirmed, failures] = [[], []]
  let isOver = false
  let writing
  async function write(process, key) {
    try {
      confirmed.push([key, await process.call('write', key)])
    } catch (error) {
      failures.push(`${key} through ${process.name}: ${error.message}`)
    }
  }
  const running = (async () => {
    for (let count = 0; !isOver; count++) {
      if (serving.length > 0) writing = write(serving[count % serving.length], `key-${count}`)
      await writing
      await platform.sleep(100)
    }
  })()
  return {
    drained: () => writing,
    async further(writes) {
      const wanted = confirmed.length + writes
      while (confirmed.length < wanted && failures.length === 0) await platform.sleep(50)
    },
    async end() {
      isOver = true
      await running
      return { confirmed, failures }
    },
  }
}
