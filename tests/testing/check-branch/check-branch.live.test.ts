import { setImmediate } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type {
  BranchProtocol,
  BranchRequest,
  BranchResponse,
  RemoteBranch,
} from '../../../src/core/primitives/remote-branch/types.ts'
import { checkBranch } from '../../../src/testing/check-branch/check-branch.ts'

const done = { status: 'done', result: undefined } as const
const refused = { status: 'refused', reason: 'no' } as const

/** A stock service with at most one planted bug. Its guard on `held` hides wrong releases while nothing is reserved. */
function participant(protocol: BranchProtocol, bug = '', free = 10) {
  const stock = { free, held: 0, sold: 0 }
  const states = new Map<string, string>()
  function move(from: keyof typeof stock, to: keyof typeof stock): void {
    if (stock[from] === 0) return
    stock[from] -= 1
    stock[to] += 1
  }
  function first(key: string, state?: string): BranchResponse {
    if (state === 'applied' && bug === 'refuses a repeat') return refused
    if (state !== undefined && bug !== `applies when ${state}`) return done
    if (stock.free === 0) return refused
    move('free', 'held')
    states.set(key, 'applied')
    return done
  }
  function commit(key: string, state?: string): BranchResponse {
    if (state !== 'applied' && state !== 'committed') return refused
    if (state === 'applied' || bug === 'commits twice') move('held', 'sold')
    states.set(key, 'committed')
    return done
  }
  function undo(key: string, state = 'unknown'): BranchResponse {
    if (state === 'unknown' && bug === 'fails an empty undo') throw new Error('404')
    if (bug === 'never undoes' || (state === 'unknown' && bug === 'keeps no tombstone')) return done
    if (state === 'applied' || bug === `undoes when ${state}`) move('held', 'free')
    states.set(key, 'undone')
    return done
  }
  const handlers = {
    try: first,
    action: first,
    confirm: commit,
    commit,
    cancel: undo,
    compensate: undo,
    rollback: undo,
  }
  async function send(_: unknown, { gid, branchId, operation }: BranchRequest) {
    const key = (bug === 'ignores gid' ? '' : gid) + (bug === 'ignores branch_id' ? '' : branchId)
    const state = states.get(key)
    if (bug === `races in ${operation}`) await setImmediate()
    return handlers[operation](key, state)
  }
  const read = () => (protocol === 'xa' && bug !== 'commits early' ? String(stock.sold) : stock)
  const remote: RemoteBranch = { addressOf: () => 'stock', send }
  return { options: { remote, protocol, input: 1, read }, stock }
}

describe.concurrent('checkBranch', () => {
  it.each(['tcc', 'saga', 'xa', 'msg'] as const)(
    'passes a correct %s participant, and commits five times',
    async (protocol) => {
      const { options, stock } = participant(protocol)
      expect(await checkBranch(options)).toEqual({ violations: [], skipped: [] })
      expect(stock.free).toBe(5)
    },
  )

  const bugs: [string, string, BranchProtocol[]][] = [
    ['applies when applied', 'repeat', ['tcc', 'saga', 'msg']],
    ['applies when committed', 'repeat', ['tcc', 'xa']],
    ['commits twice', 'repeat', ['tcc']],
    ['undoes when undone', 'repeat', ['tcc', 'saga']],
    ['undoes when unknown', 'empty-rollback', ['tcc', 'saga']],
    ['applies when undone', 'hanging', ['tcc', 'saga', 'xa']],
    ['keeps no tombstone', 'hanging', ['tcc', 'saga', 'xa']],
    ['never undoes', 'incomplete-undo', ['tcc', 'saga', 'xa']],
    ['fails an empty undo', 'response', ['tcc', 'saga', 'xa']],
    ['refuses a repeat', 'response', ['tcc', 'saga', 'msg']],
    ['ignores gid', 'no-effect', ['tcc', 'saga', 'msg']],
    ['ignores branch_id', 'no-effect', ['tcc', 'saga']],
    ['commits early', 'early-commit', ['xa']],
    ['races in try', 'race', ['tcc']],
    ['races in confirm', 'race', ['tcc']],
    ['races in cancel', 'race', ['tcc']],
    ['races in compensate', 'race', ['saga']],
    ['races in action', 'race', ['saga', 'xa', 'msg']],
  ]
  for (const [bug, kind, protocols] of bugs) {
    it.each(protocols)(`finds a %s participant that ${bug}`, async (protocol) => {
      const { violations } = await checkBranch(participant(protocol, bug).options)
      expect(violations[0]?.kind).toBe(kind)
    })
  }

  it('retries failures and 425', async () => {
    const { options } = participant('tcc')
    let count = 0
    const send: RemoteBranch['send'] = async (...request) => {
      count += 1
      if (count % 7 === 0) throw new Error('deadlock')
      return count % 5 === 0 ? { status: 'ongoing' } : options.remote.send(...request)
    }
    expect(await checkBranch({ ...options, remote: { ...options.remote, send } })).toEqual({
      violations: [],
      skipped: [],
    })
  })

  it('does not pass what it could not check', async () => {
    const { options, stock } = participant('msg')
    expect((await checkBranch({ ...options, read: () => 1 })).violations).toMatchObject([
      { kind: 'no-effect' },
    ])
    expect(
      (await checkBranch({ ...options, read: () => `${stock.free} left` })).skipped,
    ).toHaveLength(1)
    await expect(checkBranch(participant('tcc', '', 0).options)).rejects.toThrow(/ten times/)
    const remote = { ...options.remote, send: () => Promise.reject(new UnavailableError('down')) }
    await expect(checkBranch({ ...options, remote })).rejects.toThrow(UnavailableError)
  })
})
