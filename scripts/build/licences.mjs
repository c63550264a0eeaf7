/**
 * A Rolldown plugin that writes the licences of all bundled packages next to the bundle.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

function licenceOf(folder) {
  const { name, version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const files = readdirSync(folder)
    .filter((entry) => /^(licen[cs]e|notice)/i.test(entry))
    .sort()
  if (!files.some((file) => /^licen/i.test(file)))
    throw new Error(`${name} is bundled, but has no licence file`)
  const texts = files.map((file) => readFileSync(join(folder, file), 'utf8').trim())
  return `${name} ${version}\n\n${texts.join('\n\n')}\n`
}

export function licences() {
  return {
    name: 'licences',
    generateBundle(_options, bundle) {
      const folders = Object.values(bundle)
        .flatMap((chunk) => chunk.moduleIds ?? [])
        .map(
          (id) => /^[^\0].*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id.replaceAll('\\', '/'))?.[0],
        )
        .filter((folder) => folder !== undefined)
      const source = [...new Set(folders)]
        .sort()
        .map(licenceOf)
        .join(`\n${'-'.repeat(80)}\n\n`)
      this.emitFile({ type: 'asset', fileName: 'THIRD-PARTY-LICENSES.txt', source })
    },
  }
}
