/** Two-phase commit (2PC, XA): two databases commit together, and block while the coordinator is gone. (simulated) */
import { twoPhaseCommit } from 'holdfast/transactions'
import { simulateTransfer } from './simulated-banks.mjs'

const protocol = (node, options) => twoPhaseCommit(node, 'transfer', options)

console.log('Two banks, models of XA databases, have 100 each. A transfer of 30 without a fault:')
await simulateTransfer(protocol, undefined, async (scene) => {
  await scene.wait(1)
  await scene.showResult()
})

console.log('\nThe same, with a crash between the two phases:')
const crash = { after: 'bank A: XA PREPARE', strike: (scene) => scene.crashCoordinatorAndLog() }
await simulateTransfer(protocol, crash, async (scene) => {
  await scene.wait(60)
  scene.heal()
  await scene.wait(15)
  await scene.showResult()
})
console.log(
  '\nNotice: no money was lost, but both accounts stayed locked until the log could be read again.',
)
