/**
 * The documentation site. `npm run docs` in the repository's root builds it.
 */
import { readdirSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { contents } from '../../scripts/docs/contents.mjs'

const docs = dirname(dirname(fileURLToPath(import.meta.url)))
const { summary, parts } = contents(join(docs, 'README.md'))
const linkOf = (path) => `/${path.replace(/(README)?\.md$/, '')}`

const sidebarGroup = (section) => ({
  text: section.title,
  collapsed: section !== parts[0].sections[0],
  items: section.pages.map((page) => ({ text: page.title, link: linkOf(page.path) })),
})

const modules = readdirSync(join(docs, 'reference/api'))
  .filter((name) => name.startsWith('holdfast'))
  .map((name) => ({ text: name.slice(0, -3), link: linkOf(`reference/api/${name}`) }))

/** A page called README is its folder's index. The repository's other files are not on the site, so links to them become text. */
function siteLinks(markdown) {
  markdown.core.ruler.push('site-links', ({ tokens, env }) => {
    for (const children of tokens.map((token) => token.children ?? [])) {
      for (const [index, open] of children.entries()) {
        const href = open.type === 'link_open' ? open.attrGet('href') : ''
        if (href === '' || /^(https?:|#)/.test(href)) continue
        open.attrSet('href', href.replace(/README\.md/, 'index.md'))
        if (!posix.join(posix.dirname(env.relativePath ?? ''), href).startsWith('..')) continue
        const close = children.slice(index).find(({ type }) => type === 'link_close')
        for (const token of [open, close]) Object.assign(token, { type: 'text', content: '' })
      }
    }
  })
  // Vue would evaluate double braces in code spans.
  const { code_inline: render } = markdown.renderer.rules
  markdown.renderer.rules.code_inline = (...given) =>
    render(...given).replace('<code', '<code v-pre')
}

export default {
  title: 'Holdfast',
  description: summary,
  outDir: '../build/site',
  rewrites: (path) => path.replace(/README\.md$/, 'index.md'),
  // `tests/docs/pages.test.ts` checks the links, also those that leave the site.
  ignoreDeadLinks: true,
  markdown: { config: siteLinks, attrs: { disable: true } },
  themeConfig: {
    search: { provider: 'local', options: { detailedView: true } },
    nav: [
      { text: 'Tutorial', link: '/tutorial' },
      { text: 'Jobs', link: '/guides/jobs/jobs' },
      { text: 'Workflows', link: '/guides/jobs/workflows/workflows' },
      { text: 'Questions', link: '/questions' },
      { text: '经典问题', link: '/questions.zh-CN' },
      { text: 'API', link: '/reference/api/' },
      { text: 'Lab', link: '/lab/index.html', target: '_self' },
    ],
    sidebar: {
      '/reference/api/': [{ text: 'API reference', items: modules }],
      '/': parts.map(({ title, sections }) => ({ text: title, items: sections.map(sidebarGroup) })),
    },
  },
}
