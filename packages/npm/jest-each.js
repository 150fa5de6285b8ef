// For Jest's `setupFilesAfterEnv`: removes the rules that a test leaves behind. Those of `beforeAll` stay until the
// end of the file, and those of other workers are not touched.
'use strict'
const { liveRules } = require('./controls.js')

const removeAllBut = kept => Promise.all([...liveRules].filter(rule => !kept.has(rule)).map(rule => rule.remove()))
let before
beforeEach(() => { before = new Set(liveRules) })
afterEach(() => removeAllBut(before))
afterAll(() => removeAllBut(new Set()))
