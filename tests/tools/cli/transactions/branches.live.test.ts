/** An operator with only URLs finds and ends prepared branches, and retries in bulk. */
import process from 'node:process'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import type { BranchStore } from '../../../../src/core/ports/database-store.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { transactionCommands } from '../../../../src/tools/cli/transactions/command-line.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'holdfast transactions', () => {
  it('lists and ends what no record owns, and keeps to a stored decision', async () => {
    const { url, stop } = await postgresServer()
    onTestFinished(stop)
    const node = holdfast({ namespace: 'bank', otherwise: postgres(url), observe: [] })
    onTestFinished(() => node.stop())
    const store = postgres(url).branches(node.runtime) as BranchStore<unknown>
    const time = (Date.now() - 3_600_000).toString(36)
    const [owned, orphan] = ['a', 'b'].map((part) => `hf-${'0'.repeat(16)}-${time}-${part}-1-0`)
    for (const key of [owned, orphan, 'hb-remote', 'of-others']) {
      const branch = await store.begin({ key, label: 'order' })
      await branch.prepare()
      branch.abandon()
    }
    const records = await node.port('records')
    const state = { xid: `${time}-a-1`, gid: 'g', steps: [], parked: { step: 'pay' } }
    const outcome = { status: 'committed' }
    const value = JSON.stringify({
      format: 2,
      status: 'resolved',
      epoch: 1,
      stamp: '',
      requests: [],
      outcome,
      state,
    })
    await records.put({
      space: 'decision',
      key: 'commit/transfer/order:1',
      expected: 'absent',
      value,
    })

    async function run(verb: string, ...args: string[]) {
      using write = vi.spyOn(process.stdout, 'write').mockReturnValue(true)
      const command = transactionCommands.find(({ name }) => name === `transactions ${verb}`)
      const code = await command?.run([...args, '--store', url])
      return { code, lines: write.mock.calls.map(([line]) => String(line)) }
    }
    const listed = (await run('branches', url, '--json')).lines
      .sort()
      .map((line) => JSON.parse(line))
    expect(listed).toMatchObject([
      { branch: 'hb-remote:order', ageMs: expect.any(Number), isRemote: true },
      { branch: `${orphan}:order` },
    ])
    expect(listed[1].ageMs).toBeGreaterThanOrEqual(3_600_000)
    expect((await run('branches', url, '--without-records')).lines).toHaveLength(3)

    const end = async (key: string, as: string) =>
      (await run('end-branch', url, `${key}:order`, '--as', as)).code
    expect([await end(owned, 'rolled-back'), await end('hf-typo', 'committed')]).toEqual([1, 1])
    expect([await end(owned, 'committed'), await end(orphan, 'rolled-back')]).toEqual([0, 0])
    expect([await store.read?.(owned), await store.read?.(orphan)]).toEqual([
      'committed',
      'rolled-back',
    ])
    const called = await store.begin({ key: 'hb-called', label: 'g.01' })
    await called.prepare()
    called.abandon()
    expect((await run('branches', url)).lines.join()).not.toContain('hb-called')
    expect((await run('end-branch', url, 'hb-called:g.01', '--as', 'rolled-back')).code).toBe(1)
    expect((await run('retry-all', 'other')).lines[0]).toContain(': 0')
    expect((await run('retry-all')).lines[0]).toContain(': 1')
  })
})
