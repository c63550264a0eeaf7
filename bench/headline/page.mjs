/** Writes generated tables into docs/benchmarks.md. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const path = join(import.meta.dirname, '../../docs/benchmarks.md')

/** Replaces what stands between `<!-- COMMAND -->` and the next `<!-- end -->`. */
export function writePage(command, text) {
  const page = readFileSync(path, 'utf8')
  const generated = new RegExp(`(<!-- ${RegExp.escape(command)} -->\n).*?(<!-- end -->)`, 's')
  if (!generated.test(page)) throw new Error(`${path} has no place for the table of ${command}`)
  writeFileSync(
    path,
    page.replace(generated, (_, start, end) => `${start}\n${text}\n\n${end}`),
  )
}
