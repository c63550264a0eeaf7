/**
 * Puts the Lab's script and styles into one file, `dist/tools/lab/index.html`, which works from any server and from a disk.
 * Its Content-Security-Policy allows these two by their hashes, and no request.
 */
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { read, root } from '../sources.mjs'

const sheets = [
  ...['base', 'frame', 'parts', 'lists', 'narrow'].map(
    (name) => `src/tools/console/page/styles/${name}.css`,
  ),
  ...['drawing', 'layout'].map((name) => `src/tools/lab/page/styles/${name}.css`),
]
const bundled = ['preact', '@preact/signals', '@noble/hashes']

const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`

export function writeLabPage() {
  const script = read('build/lab/page.js')
  if (/<\/script|<!--|\0|\r/i.test(script))
    throw new Error('the script of the Lab cannot stand inside HTML')
  if (/(from|import) ?["']node:/.test(script))
    throw new Error('the script of the Lab needs a module of Node')
  const style = sheets.map(read).join('').replaceAll(/\s+/g, ' ')
  const policy = `default-src 'none'; script-src ${hashOf(script)}; style-src ${hashOf(style)}; img-src data:; base-uri 'none'`
  const licences = bundled.map((name) => `${name}: ${read(`node_modules/${name}/LICENSE`)}`)
  const page = `<!doctype html>
<html lang="en" data-version="${JSON.parse(read('package.json')).version}">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="${policy}">
<title>Lab · Holdfast</title>
<link rel="icon" href="data:image/svg+xml,${encodeURIComponent(read('src/tools/console/page/icon.svg'))}">
<style>${style}</style>
<script type="module">${script}</script>
<!-- Holdfast is under the Apache License 2.0. This file also contains:\n\n${licences.join('\n')}-->
</head>
<body></body>
</html>
`
  mkdirSync(join(root, 'dist/tools/lab'), { recursive: true })
  writeFileSync(join(root, 'dist/tools/lab/index.html'), page)
}
