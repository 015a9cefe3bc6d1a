package notes;

import jakarta.servlet.ServletException;
import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.*;
import java.io.IOException;
import java.sql.SQLException;
import org.postgresql.Driver;

@WebServlet({"", "/slow"})
public class App extends HttpServlet {
    private final Notes notes = new Notes(() -> new Driver().connect(System.getenv("JDBC_DATABASE_URL"), null));

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse answer) throws IOException, ServletException {
        answer.setContentType("text/html");
        try {
            answer.getWriter().print(request.getServletPath().equals("/slow") ? Notes.slow() : notes.page());
        } catch (InterruptedException | SQLException error) {
            throw new ServletException(error);
        }
    }

    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse answer) throws IOException, ServletException {
        try {
            notes.add(request.getParameter("text"));
        } catch (SQLException error) {
            throw new ServletException(error);
        }
        answer.sendRedirect(request.getRequestURL().toString());
    }

    @Override
    public void destroy() {
        System.out.println("cleanup finished");
    }
}
