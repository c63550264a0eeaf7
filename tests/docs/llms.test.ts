/**
 * `llms.txt` follows `docs/README.md`. To rewrite it: `npx vitest run --project unit tests/docs/llms --update`.
 */
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { contents, llmsText } from '../../scripts/docs/contents.mjs'
import { root } from './samples.ts'

it('llms.txt lists the pages of the manual', async () => {
  const text = llmsText(contents(join(root, 'docs/README.md')), 'docs/')
  await expect(text).toMatchFileSnapshot(join(root, 'llms.txt'))
})
