// A service with parked sagas and TCC transactions, one for each action of an operator.
import { holdfast, refuse } from 'holdfast'
import { serviceProcess } from 'holdfast/cli'
import { sqlite } from 'holdfast/drivers/sqlite'
import { saga, tcc } from 'holdfast/transactions'
import { impatient } from './impatient.live-child.mjs'

await serviceProcess(async ({ dataFolder, observer, onStop, allowOperator }) => {
  const records = impatient(sqlite(`${dataFolder}/log.db`))
  const node = holdfast({ namespace: 'parked', records, observe: [observer] })
  onStop(() => node.stop())
  allowOperator(node)
  const parked = new Set()
  node.on('transactionParked', ({ name, id }) => parked.add(`${name}/${id}/post`))
  const post = (_, { id }) => parked.has(id.split('~')[0]) || refuse('the post is closed')
  const protocols = [
    saga(node, 'card', { version: 1 })
      .step('write', { run() {}, pivot: true })
      .step('post', { run: post }),
    tcc(node, 'parcel', { version: 1 }).step('post', { try() {}, confirm: post, cancel() {} }),
  ]
  // The shortest `ttlMs` sets the pace at which the node looks for what is due.
  saga(node, 'pace', { version: 1, ttlMs: 100 }).step('none', { run() {} })
  await node.start()
  for (const id of ['retry', 'skip', 'force'].flatMap((action) => [
    `cli-${action}`,
    `page-${action}`,
  ])) {
    for (const protocol of protocols) await protocol.begin(null, { id })
  }
  return {}
})
