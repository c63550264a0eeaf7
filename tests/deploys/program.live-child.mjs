/** One process of a rolling deploy, from the build in the folder `build`. It runs the commands that its parent sends. */
import { createRequire } from 'node:module'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { startProgram } from './features.mjs'

const { build, feature, store, ...context } = JSON.parse(process.argv[2])
const { resolve } = createRequire(`${build}/package.json`)
const paths = ['', '/coordination', '/data', '/transactions', '/drivers/cluster', '/drivers/sqlite']
const modules = paths.map((path) => import(pathToFileURL(resolve(`holdfast${path}`)).href))
const api = Object.assign({}, ...(await Promise.all(modules)))
const makeNode = (more) =>
  api.holdfast({ namespace: 'shop', process: context.name, otherwise: api.sqlite(store), ...more })
const { runtime } = makeNode()
const program = await startProgram(feature, { ...context, api, runtime }, makeNode)

process.on('disconnect', () => process.exit())
process.on('message', async ({ id, command, given }) => {
  try {
    process.send({ id, value: await program[command](...given) })
  } catch (error) {
    process.send({ id, failure: `${error.code}: ${error.message}` })
  }
})
process.send({ id: 0 })
