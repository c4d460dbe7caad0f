// The bundle `editor.js` lies beside `page.js`.
export * from "../editor/index";
