// A process with an agent: one workload fits nowhere, and the other dies until the file "repaired" exists.
import { holdfast } from 'holdfast'
import { serviceProcess } from 'holdfast/cli'
import { agent, supervisor, workload } from 'holdfast/compute'
import { sqlite } from 'holdfast/drivers/sqlite'

await serviceProcess(async ({ dataFolder, observer, onStop, allowOperator }) => {
  const otherwise = sqlite(`${dataFolder}/workloads.db`)
  const node = holdfast({ namespace: 'workloads', otherwise, observe: [observer] })
  onStop(() => node.stop())
  allowOperator(node)
  const command = ['sh', '-c', 'test -e "$HOLDFAST_DATA/repaired" && exec sleep 600']
  const resizer = workload(node, 'resizer', { command, copies: 1, needs: { memoryMb: 100 } })
  workload(node, 'trainer', { command, copies: 1, needs: { memoryMb: 4_000 } })
  supervisor(node, 'all', { workloads: [resizer], restartsMax: 0, everyMs: 3_000 })
  agent(node, 'here', { allow: [command], offers: { memoryMb: 500 }, ttlMs: 60_000 })
  await node.start()
  return {}
})
