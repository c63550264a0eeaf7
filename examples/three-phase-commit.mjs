/** Three-phase commit (3PC): it does not block when the coordinator is gone, and loses money in a partition. (simulated) */
import { threePhaseCommit } from 'holdfast/transactions'
import { simulateTransfer } from './simulated-banks.mjs'

const protocol = (node, options) =>
  threePhaseCommit(node, 'transfer', { ...options, network: 'never-splits' })
const after = 'bank A: pre-commit'

console.log('Two banks, models of XA databases, have 100 each. A transfer of 30, with a crash:')
const crash = { after, strike: (scene) => scene.crashCoordinatorAndLog() }
await simulateTransfer(protocol, crash, (scene) => scene.wait(5))

console.log('\nThe same, with a network partition:')
const partition = { after, strike: (scene) => scene.splitNetwork() }
await simulateTransfer(protocol, partition, async (scene) => {
  await scene.wait(5)
  scene.heal()
  await scene.showResult()
})
console.log(
  '\nNotice: the pre-commit lets a standby decide without the log. In a partition, each side decides alone.',
)
