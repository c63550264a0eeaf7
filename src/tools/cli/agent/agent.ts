/**
 * `holdfast agent` runs a node with only an agent, and drains its replicas on SIGTERM.
 */

import { type AgentOptions, agent } from '../../../features/workloads/agent/agent.ts'
import { leaseName } from '../../../features/workloads/workload/controller.ts'
import { printText } from '../command-line/output.ts'
import { createNode, type EngineChoice } from '../engine-choice.ts'
import { stopRequested } from '../stop-request.ts'

type AgentRequest = EngineChoice & { readonly namespace: string; readonly name: string | undefined }

/** @returns the exit code. */
export async function runAgent(request: AgentRequest, options: AgentOptions): Promise<number> {
  const node = await createNode(request)
  const name = request.name ?? node.runtime.identity.machine
  const stopping = stopRequested()
  try {
    const holders = await (await node.port('leases')).read(leaseName('agent', name))
    agent(node, name, options)
    await node.start()
    const standby =
      'stands by until the process that has this name ends; set --name for a second agent'
    printText(`the agent ${name} ${holders.length > 0 ? standby : 'has started'}\n`)
    await stopping
  } finally {
    await node.stop()
  }
  return 0
}
