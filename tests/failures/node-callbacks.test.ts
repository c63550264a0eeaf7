import { oddValueTests } from './odd-values.ts'

const alert = { name: 'depth', value: 1 }

function part(steps) {
  return { signal: new AbortController().signal, stop: async () => {}, ...steps }
}

/** An observer's failure is told to the observers after it. */
function observing(observer) {
  return async ({ another, node, fail }) => {
    const other = another({ observe: [observer(fail), { event: node.observer.event }] })
    other.observer.event('cacheWarmed')
    other.observer.count('warmed')
    other.observer.measure('warmedMs', 1)
    await other.stop()
  }
}

oddValueTests({
  listener: async ({ node, fail }) => {
    node.on('alertRaised', fail)
    node.emit('alertRaised', alert)
  },
  'async listener': async ({ node, fail }) => {
    node.on('alertRaised', async () => fail())
    node.emit('alertRaised', alert)
  },
  'observer of events': observing((fail) => ({ event: fail })),
  'async observer of events': observing((fail) => ({ event: async () => fail() })),
  'observer of counters': observing((fail) => ({ count: fail })),
  'async observer of measurements': observing((fail) => ({ measure: async () => fail() })),
  'start of a part': async ({ node, fail }) => {
    await node.start()
    node.part('own', 'one', {}, () => part({ start: fail }))
  },
  'stop of a part': async ({ node, fail }) => {
    node.part('own', 'one', {}, () => part({ stop: fail }))
    await node.stop()
  },
  'open of a driver': async ({ another, fail }) => {
    const other = another({ leases: { name: 'own', offers: { leases: true }, open: fail } })
    await other.port('leases').finally(() => other.stop())
  },
})
