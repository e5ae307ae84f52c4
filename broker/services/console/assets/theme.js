// Applies the chosen theme before the first paint. Without a choice, the system's applies.
"use strict";

document.documentElement.dataset.theme = localStorage.getItem("millrace-theme") ?? "";
