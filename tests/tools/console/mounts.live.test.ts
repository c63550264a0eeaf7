/** `dashboard()` in each framework, behind a body parser and a login. */
import 'reflect-metadata'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getRequestListener } from '@hono/node-server'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { mount } from 'hono/mount'
import { expect, onTestFinished, test } from 'vitest'
import { dashboard } from '../../../dist/api/console.js'
import { sqlite } from '../../../dist/api/drivers/sqlite.js'
import { job } from '../../../dist/api/jobs.js'
import { holdfast } from '../../../dist/index.js'

const logIn = (request, _response, next) => {
  request.user = request.headers['x-user']
  next()
}

const frameworks = {
  Express: (handler) => express().use(express.json(), logIn).use('/ops', handler),
  Hono: (handler) =>
    getRequestListener(new Hono().all('/ops/*', mount(handler)).fetch, {
      overrideGlobalObjects: false,
    }),
  async Fastify(handler) {
    const app = Fastify().addHook('onRequest', logIn).all('/ops', handler)
    await app.ready()
    return app.routing
  },
  async NestJS(handler) {
    class App {}
    Module({})(App)
    const app = await NestFactory.create(App, { logger: false })
    await app.use(logIn).use('/ops', handler).init()
    return app.getHttpAdapter().getInstance()
  },
}

test.each(Object.entries(frameworks))('the console works in %s', async (_, mount) => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-mount-'))
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'a.db')), observe: [] })
  const exporting = job(node, 'export')
  await exporting.begin({}, { id: 'job-1' })
  function allow(request, native) {
    const user = native instanceof Request ? request.headers.get('x-user') : native.user
    return user === 'ann'
  }
  const server = createServer(await mount(dashboard(node, { allow })))
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await node.stop()
    rmSync(folder, { recursive: true })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${server.address().port}/ops`
  const headers = { 'x-user': 'ann', 'content-type': 'application/json' }

  expect((await fetch(url)).status).toBe(403)
  expect(await (await fetch(url, { headers })).text()).toContain('?file=')
  const body = JSON.stringify({ kind: 'job', name: 'export', action: 'cancel', ids: ['job-1'] })
  const post = (more) =>
    fetch(`${url}?api=work/act`, { method: 'POST', body, headers: { ...headers, ...more } })
  expect((await post({ origin: 'https://other.example' })).status).toBe(403)
  expect((await post({ origin: new URL(url).origin })).status).toBe(200)
  expect(await exporting.find('job-1')).toMatchObject({ status: 'cancelled' })
  const stream = (await fetch(`${url}?api=stream`, { headers })).body.getReader()
  expect((await stream.read()).value.length).toBeGreaterThan(0)
  await stream.cancel()
})
