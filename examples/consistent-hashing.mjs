/** Consistent hashing: a new cache server moves most keys under hash modulo N, and only its own share on a ring. */
import { createHash } from 'node:crypto'
import { hashRing } from 'holdfast/services'

const keys = Array.from({ length: 10_000 }, (_, index) => `user-${index}`)
const four = ['cache-1', 'cache-2', 'cache-3', 'cache-4']
const five = [...four, 'cache-5']
const percent = (matches) => `${Math.round((100 * keys.filter(matches).length) / keys.length)}%`

const hash = (key) => createHash('sha256').update(key).digest().readUInt32BE()
const modulo = (nodes, key) => nodes[hash(key) % nodes.length]
const [before, after] = [hashRing({ nodes: four }), hashRing({ nodes: five })]

console.log('A fifth server joins four. Keys that change their server:')
console.log(
  '  hash modulo N:',
  percent((key) => modulo(four, key) !== modulo(five, key)),
)
console.log(
  '  hash ring:',
  percent((key) => before.pick(key) !== after.pick(key)),
)
console.log('Shares on the ring, where each server has many virtual nodes:')
for (const node of five)
  console.log(
    `  ${node}:`,
    percent((key) => after.pick(key) === node),
  )
console.log(
  '\nNotice: every key that moves is a cache miss. The ring moves keys only to the new server.',
)
