/** Servers on several machines do not share the default file. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { procedure, serve, service } from '../../../../src/api/services.ts'
import { keyLeases } from '../../../../src/features/services/service/ordered-calls.ts'
import { type HoldfastOptions, holdfast } from '../../../../src/node/index.ts'

const reachable = { listen: '0.0.0.0:0', tls: false } as const

function inEmptyFolder(options: Partial<HoldfastOptions>) {
  const before = process.cwd()
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-default-file-'))
  process.chdir(folder)
  const warned: unknown[] = []
  const event = (name: string, fields: unknown) => {
    if (name === 'portFellBack') warned.push(Object(fields).port)
  }
  const node = holdfast({ namespace: 'shop', observe: [{ event }], ...options })
  onTestFinished(async () => {
    await node.stop()
    process.chdir(before)
    rmSync(folder, { recursive: true })
  })
  return { node, warned }
}

it('ordered calls warn on loopback', async () => {
  const { node, warned } = inEmptyFolder({})
  serve(node, service('orders', { procedures: { apply: procedure({ ordered: true }) } }), {
    apply() {},
  })
  await node.start()
  expect(warned).toEqual(['leases'])
})

it('ordered calls are refused beyond loopback', async () => {
  const { node } = inEmptyFolder(reachable)
  await expect(keyLeases(node, 'orders', 5_000)).rejects.toThrow('no engine is named for leases')
})

it('a named file is accepted, and other ports but the registry are refused', async () => {
  const { node } = inEmptyFolder({ ...reachable, leases: sqlite('leases.db') })
  await keyLeases(node, 'orders', 5_000)
  await node.port('registry')
  await expect(node.port('records')).rejects.toThrow('services listen at "0.0.0.0:0"')
})
