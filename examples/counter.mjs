/** Counter: bounded steps that count once, so that 64 buyers never get more than there is. */
import { holdfast } from 'holdfast'
import { counter } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const stock = counter(node, 'stock')
await stock.add('soap', 3)
const buyers = Array.from({ length: 64 }, (_, buyer) => `order-${buyer}`)
const buy = (id) => stock.tryAdd('soap', -1, { min: 0, id })
const left = await Promise.all(buyers.map(buy))
console.log('of 64 buyers', left.filter((pieces) => pieces !== undefined).length, 'got one')

const again = await buy(buyers[left.indexOf(2n)]) // sent again: it counts once
console.log('asked again:', again, 'and there are', await stock.get('soap'))
await node.stop()
