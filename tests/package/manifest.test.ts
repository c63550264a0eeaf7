/**
 * What `package.json` must say, so that every package manager installs a working package.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { bundledPackages } from '../../scripts/build/package/layout.mjs'
import { root } from './installed-package.ts'
import { manifest } from './toolchains.ts'

const { dependencies, peerDependencies, peerDependenciesMeta } = manifest

it('declares every package that the library imports, also for types', () => {
  const declared = { ...dependencies, ...peerDependencies }
  // The build refuses a public type that names one of these.
  const copied = [...bundledPackages, 'dns-packet']
  const imports =
    /^(?:import|export|\}) .*from "(.+)";$|^[^*\n]*(?:import|require)\(["']([^"']+)["']\)/gm
  const undeclared = readdirSync(join(root, 'dist'), { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.(c?js|d\.ts)$/.test(path))
    .filter(
      (path) =>
        !/^(cjs|esm|examples|testing\/scenarios|tools\/console\/page)\/|embedded-/.test(path),
    )
    .flatMap((path) =>
      [...readFileSync(join(root, 'dist', path), 'utf8').matchAll(imports)]
        .map(([, statement, call]) => /^(@[^/]+\/)?[^/]+/.exec(statement ?? call)[0])
        .filter((name) => !/^(\.|node:|holdfast$)/.test(name) && !Object.hasOwn(declared, name))
        .filter((name) => !copied.includes(name))
        .map((name) => `${path}: ${name}`),
    )
  expect(undeclared).toEqual([])
})

it('gives every dependency a version range, and pins the bundled stemmers, whose output is stored', () => {
  const pinned = Object.entries(dependencies).filter(([, range]) => !/^[~^]/.test(range))
  expect(pinned.map(([name]) => name)).toEqual([])
  expect(manifest.devDependencies.porter2).toMatch(/^\d/)
  expect(manifest.devDependencies['@orama/stemmers']).toMatch(/^\d/)
})

it('makes every peer optional, without an upper limit on its version', () => {
  for (const [name, range] of Object.entries(peerDependencies)) {
    expect(peerDependenciesMeta[name], name).toEqual({ optional: true })
    expect(range, name).toMatch(/^(\*|>=[\d.]+)$/)
  }
})
