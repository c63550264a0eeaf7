/**
 * `checkBranch()`: a black-box test of a participant, which acts as its coordinator on an unreliable network.
 */

import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { afterPossibleEffect } from '../../core/errors/inner-outcome.ts'
import { silentObserver } from '../../core/observability/observer.ts'
import {
  requireFunction,
  requireInteger,
  requireObject,
  requireOneOf,
} from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import { toBranchId } from '../../core/primitives/remote-branch/ids.ts'
import { requireRemote } from '../../core/primitives/remote-branch/require-remote.ts'
import { nodeRuntime } from '../../core/runtime/nodejs/node-runtime.ts'
import { httpEndpoint } from '../../features/transactions/remote/endpoint.ts'
import { type Case, commitCase, commitRace, commonEffect, undoCases, undoRaces } from './cases.ts'
import { Probe, type ProbeContext, ViolationFound } from './probe.ts'
import type { BranchReport, BranchViolation, CheckBranchOptions } from './types.ts'

/** The operations that commit and undo a branch. */
const secondPhases = {
  tcc: ['confirm', 'cancel'],
  saga: [undefined, 'compensate'],
  xa: ['commit', 'rollback'],
  msg: [undefined, undefined],
} as const

const names = optionNames<CheckBranchOptions<unknown>>({
  remote: true,
  protocol: true,
  input: true,
  read: true,
  timeoutMs: true,
})

/**
 * Tests a participant in any language with repeats, an undo without or before its first phase, and concurrent requests.
 * It runs in real time and commits five transactions, so use test data that nothing else changes.
 *
 * @throws the service is unreachable or does not accept `input`, or `read` has thrown.
 * @example
 * import { remoteBranch } from 'holdfast/transactions'
 *
 * const { violations } = await checkBranch({
 *   remote: remoteBranch('http://127.0.0.1:8081/reserve'),
 *   protocol: 'tcc',
 *   input: { sku: 'soap', count: 1 },
 *   read: async () => (await fetch('http://127.0.0.1:8081/stock/soap')).json(),
 * })
 */
export async function checkBranch<Input>(
  options: CheckBranchOptions<Input>,
): Promise<BranchReport> {
  requireObject('options of checkBranch()', options, ['remote', 'protocol', 'input', 'read'])
  requireKnownOptions('checkBranch()', options, names)
  const { remote, protocol, read, timeoutMs = 10_000 } = options
  requireOneOf('protocol of checkBranch()', protocol, Object.keys(secondPhases))
  requireRemote('remote of checkBranch()', remote, protocol)
  requireFunction('read of checkBranch()', read)
  requireInteger('timeoutMs of checkBranch()', timeoutMs, 1, 3_600_000)
  const undecided = new Set<string>()
  const registrar = protocol === 'xa' ? await serveRegistrations(undecided) : undefined
  const runtime = nodeRuntime({ process: 'check-branch' })
  const caller = { runtime, observer: silentObserver }
  try {
    return await runCases({
      ...options,
      remote,
      timeoutMs,
      caller,
      undecided,
      coordinatorUrl: registrar?.url,
    })
  } finally {
    registrar?.close()
    await runtime.close()
  }
}

async function runCases(context: ProbeContext): Promise<BranchReport> {
  const [commit, undo] = secondPhases[context.protocol]
  const violations: BranchViolation[] = []
  const effects: Parameters<typeof commitCase>[1] = []
  const report = (...skipped: string[]): BranchReport => ({ violations, skipped })

  async function run(cases: readonly Case[]): Promise<void> {
    for (const check of cases) {
      const probe = new Probe(context)
      try {
        await check(probe, await probe.read())
      } catch (error) {
        if (undo !== undefined && (probe.isXa || context.undecided.has(probe.gid)))
          await probe.send(undo)
        await probe.settle()
        if (!(error instanceof ViolationFound)) throw error
        const { violation } = error
        if (violations.every(({ kind }) => kind !== violation.kind)) violations.push(violation)
      }
    }
  }

  // Without a reservation to take from, a guard such as `WHERE held >= count` would hide a wrong release.
  const bystander = new Probe(context)
  const hasBystander = undo !== undefined && !bystander.isXa
  try {
    if (hasBystander) await bystander.begin()
    if (undo !== undefined) await run(undoCases(undo))
    await run(Array(2).fill(commitCase(commit, effects)))
    if (violations.length > 0) return report('concurrent requests, because sequential ones fail')
    if (undo !== undefined) await run(undoRaces(undo))
    const effect = commonEffect(effects)
    if (effect.size === 0)
      return report(
        'concurrent commits, because read() returns no number that each commit changes by the same amount',
      )
    await run(Array(3).fill(commitRace(commit, effect)))
    return report()
  } catch (error) {
    if (violations.length > 0) return report(`the remaining checks: ${errorMessage(error)}`)
    throw effects.length > 0 ? afterPossibleEffect(error) : error
  } finally {
    if (hasBystander) await bystander.send(undo)
  }
}

/** An XA branch of a DTM SDK registers itself, and relies on a refusal after the decision. */
async function serveRegistrations(undecided: ReadonlySet<string>) {
  const { createServer } = await import('node:http')
  const { handle } = httpEndpoint(async ({ body }) => {
    const { gid = '', branch_id: branchId } = (body ?? {}) as Record<string, string>
    if (undecided.has(gid) && branchId === toBranchId(0))
      return { status: 200, body: { dtm_result: 'SUCCESS' } }
    const message = undecided.has(gid) ? 'checkBranch() takes no further branches' : 'it is decided'
    return { status: 409, body: { dtm_result: 'FAILURE', message } }
  })
  const server = createServer(handle).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => server.close().closeAllConnections(),
  }
}
