/**
 * A Rolldown plugin that writes the licences of all bundled packages next to the bundle.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Some packages are published without their licence file. `licence-texts` has it, from their sources. */
function copiedLicence(name) {
  const file = `licence-texts/${name.replace('@', '').replace('/', '-')}.txt`
  const url = new URL(file, import.meta.url)
  if (!existsSync(url)) throw new Error(`${name} is bundled, but has no licence file; add ${file}`)
  return url
}

function licenceOf(folder) {
  const { name, version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const files = readdirSync(folder)
    .filter((entry) => /^(licen[cs]e|notice)/i.test(entry))
    .sort()
  const paths = files.map((file) => join(folder, file))
  if (!files.some((file) => /^licen/i.test(file))) paths.push(copiedLicence(name))
  const texts = paths.map((path) => readFileSync(path, 'utf8').trim())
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
