// A replicated map of 10,000 keys in one process, without sockets: writes, and the bytes and time with which a second
// replica catches up. An instance has create() → { set(key, value), get(key) } and sync(source, target) → bytes.
import { lwwMap } from 'holdfast/data'
import * as Y from 'yjs'
import { Gossip } from '../../dist/core/protocols/gossip/gossip.js'
import { bench, check, now, version } from './lib.mjs'

const holdfast = {
  create() {
    const { state, replica } = lwwMap().replicate(
      { id: `${Math.random()}`, wallMs: Date.now },
      () => {},
    )
    const machine = new Gossip(0, { replica, everyMs: 200, random: Math.random })
    machine.peers(['other'])
    return { ...state, machine }
  },
  sync(source, target) {
    let bytes = 0
    let [from, to] = [target.machine, source.machine]
    while (from.view().hash !== to.view().hash) {
      for (from.call(); ; [from, to] = [to, from]) {
        const [sent] = from.take().send
        if (sent === undefined) break
        const text = JSON.stringify(sent.message)
        bytes += text.length
        to.receive(0, 'other', JSON.parse(text))
      }
    }
    return bytes
  },
}
const yjs = {
  create: () => new Y.Doc().getMap(),
  sync(source, target) {
    const vector = Y.encodeStateVector(target.doc)
    const update = Y.encodeStateAsUpdate(source.doc, vector)
    Y.applyUpdate(target.doc, update)
    return vector.length + update.length
  },
}
const plain = {
  create: () => new Map(),
  sync(source, target) {
    const text = JSON.stringify([...source])
    for (const [key, value] of JSON.parse(text)) target.set(key, value)
    return text.length
  },
}

const keys = Array.from({ length: 10_000 }, (_, index) => `key-${index}`)
function written(map, count) {
  for (let index = 0; index < count; index++) map.set(keys[index % keys.length], index)
  return map
}
function writes({ create }) {
  const start = now()
  written(create(), 100_000)
  return { value: 1e8 / (now() - start) }
}
const catchUp = (count) => (instance) => {
  const [source, target] = [written(instance.create(), count), instance.create()]
  const start = now()
  const bytes = instance.sync(source, target)
  const value = now() - start
  check(
    keys.every((key) => target.get(key) === source.get(key)),
    'the replicas are equal',
  )
  return { value, bytes }
}

await bench({
  subject: 'crdt',
  contestants: [
    { name: 'Map and JSON', floor: true, open: () => plain },
    { name: 'yjs', version: version('yjs'), open: () => yjs },
    { name: 'holdfast', version: version('holdfast'), open: () => holdfast },
  ],
  measures: [
    { metric: 'writes', unit: 'ops/s', better: 'higher', run: writes },
    { metric: 'catch-up', unit: 'ms', better: 'lower', run: catchUp(10_000) },
    {
      metric: 'catch-up-after-ten-writes-a-key',
      unit: 'ms',
      better: 'lower',
      run: catchUp(100_000),
    },
  ],
})
