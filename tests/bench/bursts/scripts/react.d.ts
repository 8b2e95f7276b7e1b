// React has no declarations of its own.

declare module "react";
declare module "react-dom/server";
