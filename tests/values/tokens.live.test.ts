import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { jwt, sealedCookie, sessions } from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../src/index.ts'

it('a JWT has ISO dates and refuses a Map, which a sealed cookie keeps', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-values-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  await using node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'store.db')) })
  const secrets = ['s'.repeat(32)]
  const idleMs = 60_000
  const at = new Date(0)
  const lines = new Map([['soap', 2]])

  const signed = sessions(node, 'signed', { idleMs, store: jwt({ secrets, issuer: 'shop' }) })
  await expect(signed.create({ lines })).rejects.toThrow('a Map at lines')
  const { id } = await signed.create({ at })
  const claims = JSON.parse(Buffer.from(id.split('.')[1], 'base64url').toString())
  expect([claims.data, (await signed.get(id)).data]).toEqual([{ at: at.toJSON() }, { at }])

  const sealed = sessions(node, 'sealed', { idleMs, store: sealedCookie({ secrets }) })
  expect((await sealed.get((await sealed.create({ lines })).id)).data).toEqual({ lines })
})
