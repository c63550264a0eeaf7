/**
 * `holdfast cluster start` runs one member and prints its events: all of them as JSON, or as text its roles, warnings and errors.
 */

import process from 'node:process'
import { silentObserver } from '../../../core/observability/observer.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { eventWriter } from '../../../core/runtime/nodejs/observers/standard-error.ts'
import { type ClusterMemberOptions, clusterMember } from '../../../drivers/cluster/member.ts'
import { printText } from '../command-line/output.ts'
import { stopRequested } from '../stop-request.ts'
import type { ClusterAccess } from './request.ts'

export interface MemberRequest extends ClusterAccess {
  readonly id: string
  readonly listen: string
  readonly folder: string
  readonly advertise: string | undefined
  /** Addresses by member id, or `undefined` to join a running cluster. */
  readonly peers: Readonly<Record<string, string>> | undefined
  readonly bootstrap: NonNullable<ClusterMemberOptions['bootstrap']>
  readonly roles: Pick<ClusterMemberOptions, 'clientSecret' | 'operatorSecret' | 'allow'>
  readonly electionMs: number
  readonly readBy: 'quorum' | 'lease'
  readonly snapshotEveryEntries: number
  readonly stateBytesMax: number | undefined
  readonly monitor: string | undefined
}

/** @returns the exit code: 0 after a requested shutdown or a removal from the cluster, otherwise 1. */
export async function startMember(request: MemberRequest): Promise<number> {
  const { id, peers, advertise, monitor, stateBytesMax, credentials, roles, asJson } = request
  const runtime = nodeRuntime({ process: id })
  const warnings = eventWriter(process.stdout)
  const printEvent = (event: string, fields: Readonly<Record<string, unknown>>): void => {
    const text = asJson ? JSON.stringify({ event, ...fields }) : formatEvent(event, fields)
    if (text === undefined) warnings.event(event, fields)
    else printText(`${text}\n`)
  }
  try {
    const member = await clusterMember(runtime, {
      id,
      listen: request.listen,
      folder: request.folder,
      readBy: request.readBy,
      electionMs: request.electionMs,
      snapshotEveryEntries: request.snapshotEveryEntries,
      bootstrap: request.bootstrap,
      ...(peers ? { peers } : {}),
      ...(advertise ? { advertise } : {}),
      ...(monitor ? { monitor } : {}),
      ...(stateBytesMax ? { stateBytesMax } : {}),
      ...credentials,
      ...roles,
      observer: { ...silentObserver, event: (name, fields = {}) => printEvent(name, fields) },
    })
    printEvent('memberStarted', { id, address: member.address, monitor: member.monitorAddress })
    void stopRequested().then(() => member.close())
    const reason = await member.stopped
    printEvent('memberStopped', { id, reason: reason.kind })
    return reason.kind === 'closed' || reason.kind === 'removed' ? 0 : 1
  } finally {
    await runtime.close()
  }
}

function formatEvent(
  event: string,
  { id, address, monitor, role, term, leader, reason }: Readonly<Record<string, unknown>>,
): string | undefined {
  switch (event) {
    case 'memberStarted':
      return `member ${id} is reached at ${address}${monitor ? `, and monitored at ${monitor}` : ''}`
    case 'memberStopped':
      return `member ${id} has stopped: ${reason}`
    case 'raftRoleChanged': {
      const of = role === 'follower' && leader !== undefined ? ` of ${leader}` : ''
      return `${id} is ${role}${of} in term ${term}`
    }
    default:
      return undefined
  }
}
