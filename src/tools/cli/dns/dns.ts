/**
 * `holdfast dns` runs a node that only serves DNS queries, until it receives a signal.
 */
import process from 'node:process'
import { dnsServer } from '../../../features/services/dns/dns-server.ts'
import { commandNode } from '../../../node/holdfast.ts'
import { type EngineChoice, loadEngines } from '../engine-choice.ts'
import { stopRequested } from '../stop-request.ts'

export interface DnsRequest extends EngineChoice {
  readonly zone: string
  readonly namespace: string
  readonly listen: string
  readonly ttlMs: number
}

/** @returns the exit code. */
export async function serveDns(request: DnsRequest): Promise<number> {
  const { zone, namespace, listen, ttlMs } = request
  const node = commandNode({ namespace, ...(await loadEngines(request)) })
  const server = dnsServer(node, zone, { listen, ttlMs })
  const stopping = stopRequested()
  try {
    await node.start()
    process.stdout.write(`${zone} is answered at ${server.address}\n`)
    await stopping
  } finally {
    await node.stop()
  }
  return 0
}
