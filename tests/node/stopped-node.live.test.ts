/** A stopped node, on the real runtime: stores that were taken before the stop refuse, and do not hang. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../src/node/index.ts'

it('a write after the stop is refused as closed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-stopped-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'shop.db')) })
  const records = await node.port('records')
  await node.stop()
  const written = records.put({ space: 's', key: 'k', value: '1', expected: 'absent' })
  await expect(written).rejects.toMatchObject({ code: 'closed' })
})
