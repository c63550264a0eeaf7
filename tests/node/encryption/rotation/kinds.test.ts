/** A feature that encrypts must be known to key rotation and to its guide. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { featureColumns } from '../../../../src/node/encryption/rotation/feature-columns.ts'
import { kinds } from '../../../../src/node/encryption/rotation/kinds.ts'
import { portOfKind } from '../../../../src/node/encryption/rotation/usage.ts'

/** The mechanism itself. */
const exempt = /^(core\/primitives\/encryption|core\/runtime|testing)\/|rotation\/|\.test\.ts$/
const sourceOf = (file: string): string => readFileSync(`src/${file}`, 'utf8')

it('SC-5: every file that encrypts, and every kind that it names, is in the catalogue of kinds', () => {
  const writers = readdirSync('src', { recursive: true, encoding: 'utf8' }).filter(
    (file) =>
      file.endsWith('.ts') && !exempt.test(file) && /\.encrypt(Bytes)?\(/.test(sourceOf(file)),
  )
  expect(new Set(writers)).toEqual(new Set(Object.values(kinds).flatMap((kind) => kind.writers)))
  for (const file of writers) {
    const places = sourceOf(file).matchAll(
      /(?:\.encrypt\(.*|place(?:Of)? =[^[]*?(?:string\[\])?[^[]*?)\[\s*'([a-z-]+)'/g,
    )
    for (const [, kind = ''] of places)
      expect(kinds[kind]?.writers, `"${kind}" in ${file}`).toContain(file)
  }
})

it('SC-5: every kind that is rewritten or counted has a source', () => {
  const scanned = ['record', 'reason', ...portOfKind.keys(), ...Object.keys(featureColumns('shop'))]
  const promised = Object.keys(kinds).filter((name) =>
    /rewritten|counted/.test(kinds[name]?.rotation ?? ''),
  )
  expect(promised.sort()).toEqual(scanned.sort())
})

it('SC-5: the encryption guide lists every kind', () => {
  const guide = readFileSync('docs/guides/node/encryption.md', 'utf8')
  expect(Object.keys(kinds).filter((kind) => !guide.includes(`\`${kind}\``))).toEqual([])
})
